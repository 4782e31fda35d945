package authz

import (
	"fmt"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/state"
)

// Command returns an [api.Error] if the node may not propose c.
//
// The state may change between this check and the commit. So a rule pins what it has checked to a UID or an epoch where it can, and
// leaves to the state machine what that checks anyway, such as that the Node of an Activate is the move's target.
func Command(v state.View, node string, c state.Command) error {
	if unconfined(v, node) {
		return nil
	}
	if err := commandRules()[c.Kind()].checkNode(v, node, c); err != nil {
		return api.Errorf(api.PermissionDenied, "proposing "+string(c.Kind()), "the mesh is strict: %w", err).
			WithCure("ask a server, as root there or with drover --context")
	}
	return nil
}

// commandRules is the table's section for Raft commands.
func commandRules() map[state.Kind]Rule[state.Command] {
	return map[state.Kind]Rule[state.Command]{
		state.KindSetMesh:      when(mayConfirmMesh),
		state.KindRegisterNode: when(mayRegister),
		state.KindSetAlarm:     asItself(func(c state.SetAlarm) string { return c.Node }),

		state.KindCreatePod:       when(mayCreatePod),
		state.KindRestorePod:      when(mayRestorePod),
		state.KindDeletePod:       when(mayDeletePod),
		state.KindMarkDeleting:    when(func(v state.View, node string, c state.MarkDeleting) error { return ownsUID(v, node, c.UID) }),
		state.KindStopPod:         when(func(v state.View, node string, c state.StopPod) error { return ownsUID(v, node, c.UID) }),
		state.KindStartOver:       asItself(func(c state.StartOver) string { return c.Node }),
		state.KindReportReadiness: asItself(func(c state.ReportReadiness) string { return c.Node }),
		state.KindReportSleep:     asItself(func(c state.ReportSleep) string { return c.Node }),
		state.KindReportKeys:      asItself(func(c state.ReportKeys) string { return c.Node }),
		state.KindDeleteVolume:    asItself(func(c state.DeleteVolume) string { return c.Node }),
		state.KindReportCopy:      asItself(func(c state.ReportCopy) string { return c.Node }),
		state.KindKeepStandby:     when(mayKeepStandby),
		state.KindDropStandby:     asItself(func(c state.DropStandby) string { return c.Node }),

		state.KindReserve:        when(mayReserve),
		state.KindAbort:          when(mayAbort),
		state.KindRecordWarnings: when(mayRecordWarnings),
		state.KindArm:            asItself(func(c state.Arm) string { return c.Node }),
		state.KindDisarm:         asItself(func(c state.Disarm) string { return c.Node }),
		state.KindActivate:       asItself(func(c state.Activate) string { return c.Node }),
		state.KindAdvanceMember:  asItself(func(c state.AdvanceMember) string { return c.Node }),
		state.KindComplete:       asItself(func(c state.Complete) string { return c.Node }),
		state.KindReturn:         asItself(func(c state.Return) string { return c.Node }),

		state.KindBeginColdMove:  {},
		state.KindEndColdMove:    when(mayEndColdMove),
		state.KindForgetColdMove: asItself(func(c state.ForgetColdMove) string { return c.Node }),

		state.KindJoinCluster: when(mayJoinCluster),
		state.KindAdoptPod:    when(mayAdoptPod),
		state.KindDescribePod: when(mayDescribePod),
		state.KindCreateGroup: when(func(v state.View, node string, c state.CreateGroup) error { return clusterRuns(v, node, c.Pods...) }),
		state.KindAbortGroup:  when(mayAbortGroup),
		state.KindCreateToken: when(mayInvite),
		state.KindRevokeToken: when(mayRevokeToken),
		state.KindForgetNode:  when(func(v state.View, node string, c state.ForgetNode) error { return inSameCluster(v, node, c.Name) }),

		// Only servers.
		state.KindCreateUser:        {},
		state.KindRevokeUser:        {},
		state.KindAbortAndFailover:  {},
		state.KindAdvanceRotation:   {},
		state.KindChangeObjects:     {},
		state.KindCordonNode:        {},
		state.KindRecordRebalance:   {},
		state.KindFailover:          {},
		state.KindFailoverUpdate:    {},
		state.KindDeleteCopy:        {},
		state.KindImportVolume:      {},
		state.KindUseCopy:           {},
		state.KindNameImage:         {},
		state.KindForgetImage:       {},
		state.KindDisruptPod:        {},
		state.KindGrantPermit:       {},
		state.KindLabelNode:         {},
		state.KindEvacuate:          {},
		state.KindProtect:           {},
		state.KindRaiseFeatureLevel: {},
		state.KindReign:             {},
		state.KindReplacePod:        {},
		state.KindReplicate:         {},
		state.KindRotateKey:         {},
		state.KindSetNetwork:        {},
		state.KindSetTrust:          {},
		state.KindTaintNode:         {},
		state.KindUpdatePod:         {},
		state.KindUseToken:          {},
	}
}

// when admits a plain node whose command passes the check.
func when[C state.Command](check func(v state.View, node string, c C) error) Rule[state.Command] {
	return Rule[state.Command]{Node: func(v state.View, node string, command state.Command) error {
		c, ok := command.(C)
		if !ok {
			return fmt.Errorf("no rule covers a %T", command)
		}
		return check(v, node, c)
	}}
}

// asItself admits the plain node that a command names as its proposer.
func asItself[C state.Command](proposer func(C) string) Rule[state.Command] {
	return when(func(_ state.View, node string, c C) error { return speaksFor(node, proposer(c)) })
}

func speaksFor(node, named string) error {
	if named != node {
		return fmt.Errorf("%s can't act for node %.64q", node, named)
	}
	return nil
}
