package authz

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
	rpc "github.com/drover-mesh/drover/agent/api/v1/droverv1connect"
	"github.com/drover-mesh/drover/state"
)

// Methods returns the table's section for the control API, by procedure.
func Methods() map[string]Method {
	return map[string]Method{
		rpc.MeshStatusProcedure:             viewer(filtered).nodes(everyNode).immediate(),
		rpc.SitesRoundTripsProcedure:        viewer(anywhere).nodes(everyNode),
		rpc.RotationsGetRotationsProcedure:  viewer(anywhere).nodes(everyNode),
		rpc.RotationsStartRotationProcedure: admin(wholeMesh),

		rpc.NetworksGetNetworkProcedure:    viewer(anywhere).nodes(everyNode),
		rpc.NetworksUpdateNetworkProcedure: admin(wholeMesh),
		rpc.MeshRotateKeysProcedure:        admin(wholeMesh).nodes(ownSocket),
		rpc.UpgradesUpgradeMeshProcedure:   admin(wholeMesh),
		rpc.TrustSetTrustProcedure:         admin(wholeMesh),
		rpc.EnrolmentCreateTokenProcedure:  admin(wholeMesh).nodes(clusterSocket),
		rpc.EnrolmentListTokensProcedure:   admin(wholeMesh).nodes(clusterSocket).reads(),
		rpc.EnrolmentRevokeTokenProcedure:  admin(wholeMesh).nodes(clusterSocket),
		rpc.SupportCollectProcedure:        admin(wholeMesh).nodes(ownSocket).immediate(),
		rpc.UsersCreateUserProcedure:       admin(wholeMesh),
		rpc.UsersListUsersProcedure:        admin(wholeMesh).reads(),
		rpc.UsersRevokeUserProcedure:       admin(wholeMesh),

		rpc.SiteDrainsDrainSiteProcedure:       operator(typed(scope.drainSite)),
		rpc.SiteDrainsUndrainSiteProcedure:     operator(typed(scope.undrainSite)),
		rpc.SiteDrainsCancelSiteDrainProcedure: operator(managesSite),

		rpc.NodesListProcedure:        viewer(anywhere).nodes(everyNode),
		rpc.NodesGetProcedure:         viewer(filtered).nodes(everyNode),
		rpc.NodesExplainProcedure:     viewer(seesPodIfNamed).nodes(everyNode),
		rpc.NodesCordonProcedure:      operator(managesNode),
		rpc.NodesDrainProcedure:       operator(typed(scope.drain)),
		rpc.NodesUndrainProcedure:     operator(typed(scope.undrain)),
		rpc.NodesCancelDrainProcedure: operator(managesNode),
		rpc.AlarmsSignalNodeProcedure: operator(wholeMesh).nodes(ownSocket), // pods may leave for any site
		rpc.AlarmsListAlarmsProcedure: viewer(anywhere).nodes(everyNode),
		rpc.TaintsTaintNodeProcedure:  admin(managesNode),
		rpc.NodesLabelProcedure:       admin(wholeMesh), // labels attract the pods of other sites
		rpc.NodesRemoveProcedure:      admin(wholeMesh).nodes(clusterSocket),
		rpc.UsageTopNodesProcedure:    viewer(anywhere).nodes(everyNode),

		rpc.TopologyGetTopologyProcedure:         viewer(seesPodIfNamed).nodes(everyNode),
		rpc.TopologyGetNodeMeasurementsProcedure: Method{Effect: Routine}.nodes(everyNode),

		rpc.PodsListProcedure:           viewer(filtered).nodes(everyNode),
		rpc.PodsGetProcedure:            viewer(seesPod).nodes(everyNode),
		rpc.UsageTopPodsProcedure:       viewer(seesPodIfNamed).nodes(everyNode),
		rpc.PodsLogsProcedure:           viewer(seesPod).nodes(ownSocketAndPod).private(),
		rpc.PodsRunProcedure:            operator(typed(scope.run)),
		rpc.PodsStopProcedure:           operator(seesPod).nodes(restoresPod),
		rpc.PodsStartProcedure:          operator(seesPod),
		rpc.SleepingSleepProcedure:      operator(seesPod),
		rpc.SleepingWakeProcedure:       operator(seesPod).nodes(ownSocketAndPod),
		rpc.PodsRemoveProcedure:         operator(seesPod),
		rpc.PodsReplicateProcedure:      operator(typed(scope.replicate)),
		rpc.ContainersExecProcedure:     operator(entersPod).nodes(ownSocketAndPod),
		rpc.ContainersCopyFromProcedure: operator(entersPod).nodes(ownSocketAndPod),
		rpc.ContainersCopyToProcedure:   operator(entersPod).nodes(ownSocketAndPod),

		rpc.ObjectsListObjectsProcedure:   viewer(filtered).nodes(everyNode),
		rpc.ObjectsApplyObjectsProcedure:  operator(typed(scope.apply)),
		rpc.ObjectsDeleteObjectsProcedure: operator(changesObjects),
		rpc.ObjectsScaleObjectProcedure:   operator(changesObjects),

		rpc.WorkloadsFindPodsProcedure:       viewer(seesObjects).nodes(everyNode),
		rpc.WorkloadsListRevisionsProcedure:  viewer(seesObjects).nodes(everyNode),
		rpc.WorkloadsUndoRolloutProcedure:    operator(typed(scope.undoRollout)),
		rpc.WorkloadsRestartRolloutProcedure: operator(changesObjects),
		rpc.PortsForwardProcedure:            operator(entersPod).nodes(ownSocketAndPod).private(),

		rpc.MigrationsListProcedure:    viewer(filtered).nodes(everyNode),
		rpc.MigrationsGetProcedure:     viewer(typed(scope.getMove)).nodes(everyNode),
		rpc.MigrationsMigrateProcedure: Method{Role: state.RoleViewer, user: typed(scope.migrate)}.nodes(followsMove), // viewers only follow
		rpc.MigrationsCancelProcedure:  operator(typed(scope.cancelMove)),
		rpc.EventsListProcedure:        viewer(filtered).nodes(everyNode),
		rpc.EventsWatchProcedure:       viewer(filtered).nodes(everyNode),
		rpc.EventsListMovesProcedure:   viewer(filtered).nodes(everyNode),

		rpc.GroupsSelectPodsProcedure:   viewer(filtered).nodes(everyNode),
		rpc.GroupsMigrateGroupProcedure: operator(typed(scope.migrateGroup)),
		rpc.GroupsCancelGroupProcedure:  operator(typed(scope.cancelGroup)),

		rpc.RebalancingPlanRebalanceProcedure:   viewer(wholeMesh).nodes(ownSocket),
		rpc.RebalancingApplyRebalanceProcedure:  operator(wholeMesh),
		rpc.RebalancingCancelRebalanceProcedure: operator(wholeMesh),

		rpc.CheckpointsListProcedure:    viewer(filtered).nodes(everyNode),
		rpc.CheckpointsCreateProcedure:  operator(typed(scope.createCheckpoint)),
		rpc.CheckpointsRestoreProcedure: operator(ownsCheckpoint),
		rpc.CheckpointsRemoveProcedure:  operator(ownsCheckpoint),
		rpc.CheckpointsExportProcedure:  admin(wholeMesh), // it may hold the memory of an earlier pod of that name
		rpc.CheckpointsImportProcedure:  admin(wholeMesh), // an archive can restore any process with any rights

		rpc.VolumesListProcedure:      viewer(filtered).nodes(everyNode),
		rpc.VolumesListKeptProcedure:  viewer(filtered).nodes(everyNode),
		rpc.VolumesGetProcedure:       viewer(seesVolume).nodes(holdsVolume),
		rpc.VolumesLookProcedure:      viewer(seesVolume).nodes(holdsVolume),
		rpc.VolumesDiskUsageProcedure: viewer(anywhere).nodes(everyNode),
		rpc.VolumesRemoveProcedure:    operator(seesVolume),
		rpc.VolumesScrubProcedure:     admin(managesNode).nodes(ownSocket),

		rpc.ArchivesExportVolumeProcedure: operator(readsVolume).nodes(ownSocketAndVolume).private(),
		rpc.ArchivesImportVolumeProcedure: operator(importsVolume),
		rpc.ArchivesUnpackVolumeProcedure: {Effect: Change},

		rpc.CopiesListCopiesProcedure:  viewer(filtered).nodes(everyNode),
		rpc.CopiesRecoverCopyProcedure: operator(recoversCopy),
		rpc.CopiesRemoveCopyProcedure:  operator(managesCopy),

		// Whoever names an image chooses what the pods of all namespaces run.
		rpc.ImagesListProcedure:    viewer(anywhere).nodes(everyNode),
		rpc.ImagesInspectProcedure: viewer(anywhere).nodes(everyNode),
		rpc.ImagesLoadProcedure:    admin(wholeMesh).nodes(ownSocket),
		rpc.ImagesPullProcedure:    admin(wholeMesh).nodes(ownSocket),
		rpc.ImagesTagProcedure:     admin(wholeMesh).nodes(ownSocket),
		rpc.ImagesRemoveProcedure:  admin(wholeMesh).nodes(ownSocket),

		rpc.DrillsGetDrillProcedure:     viewer(wholeMesh).nodes(everyNode).immediate(),
		rpc.DrillsHaltDrillProcedure:    operator(anywhere).nodes(everyNode).immediate(),
		rpc.DrillsBeginDrillProcedure:   admin(wholeMesh),
		rpc.DrillsInjectFaultsProcedure: admin(wholeMesh).nodes(movesDrillPod).immediate(),
		rpc.DrillsDisarmPointsProcedure: admin(wholeMesh).immediate(),
		rpc.DrillsInspectPodProcedure:   admin(wholeMesh).reads().immediate(),
		rpc.DrillsEndDrillProcedure:     admin(wholeMesh).immediate(),

		// Between agents only. Submit and ReportPods ignore what speaks for another node.
		rpc.HistoriesSubmitProcedure:      Method{Effect: Routine}.nodes(everyNode),
		rpc.HistoriesReadProcedure:        Method{Effect: Routine}.nodes(everyNode),
		rpc.ColdMovesInspectColdProcedure: {Effect: Routine},
		rpc.ColdMovesSendColdProcedure:    {Effect: Routine},
		rpc.BackupsGetLastStateProcedure:  {Effect: Private},
		rpc.PodReportsReportPodsProcedure: Method{Effect: Routine}.nodes(everyNode),
		rpc.PlacementsPlaceProcedure:      {Effect: Routine},

		rpc.KubeletsGetInventoryProcedure:      Method{Effect: Routine}.nodes(kubernetesNode),
		rpc.KubeletsMoveKubeletPodProcedure:    {Effect: Change},
		rpc.KubeletsCancelKubeletMoveProcedure: {Effect: Change},
		rpc.KubeletsCordonKubeletProcedure:     {Effect: Change},
	}
}

// everyNode is for what a node could work out from its copy of the state, for measurements, and for halting a drill.
func everyNode(state.View, string, Call) error { return nil }

// ownSocket admits root on a plain node to what concerns only that node.
func ownSocket(_ state.View, node string, c Call) error {
	if !c.Caller.Local || c.node() != node {
		return fmt.Errorf("%s is a plain node, and may do that only to itself", node)
	}
	return nil
}

// ownSocketAndPod does not admit the owner as a peer: a server would follow the pod to its next node.
func ownSocketAndPod(v state.View, node string, c Call) error {
	if p, ok := v.Pod(c.pod()); !c.Caller.Local || ok && p.Node != node {
		return fmt.Errorf("%s is a plain node, and may do that only to the pods that run on it", node)
	}
	return nil
}

func holdsVolume(v state.View, node string, c Call) error {
	if volume, _ := v.Volume(c.field("name")); volume.Node != node {
		return fmt.Errorf("%s is a plain node, and does not hold the volume", node)
	}
	return nil
}

func ownSocketAndVolume(v state.View, node string, c Call) error {
	return cmp.Or(ownSocket(v, node, c), holdsVolume(v, node, c))
}

// restoresPod lets a node stop the pod that a server has asked it to restore.
func restoresPod(v state.View, node string, c Call) error {
	p, _ := v.Pod(c.pod())
	if permit, ok := v.Permit(node, state.PermitRestore, p.Name, time.Now()); !ok || permit.UID != p.UID || permit.Epoch != p.Epoch {
		return fmt.Errorf("%s is a plain node, and may stop a pod only while a server has asked it to restore that pod", node)
	}
	return nil
}

func followsMove(_ state.View, node string, c Call) error {
	if req, _ := c.Message.(*droverv1.MigrateRequest); !req.GetFollow() {
		return fmt.Errorf("only servers start moves, and %s is a plain node", node)
	}
	return nil
}

// movesDrillPod lets a node that has reached a point of a drill's move start faults here.
func movesDrillPod(v state.View, node string, c Call) error {
	req, _ := c.Message.(*droverv1.InjectFaultsRequest)
	elsewhere := func(f *droverv1.Fault) bool { return f.GetNode() != c.Self }
	if c.Caller.Local || c.node() != c.Self || req.GetPoint() != "" || slices.ContainsFunc(req.GetFaults(), elsewhere) {
		return errors.New("a plain node can't run a drill")
	}
	p, _ := v.Pod(c.Facts.DrillPod())
	move, _ := v.Migration(p.Migration)
	if p.Node != node && move.Source != node && move.Target != node {
		return fmt.Errorf("%s is a plain node, and neither runs nor moves the pod of a drill", node)
	}
	return nil
}
