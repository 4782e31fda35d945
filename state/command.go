package state

import "fmt"

// A Command asks the machine for one change. Each command's documentation says what it does and when it is refused.
type Command interface {
	// Kind names the command in an encoded envelope.
	Kind() Kind
	// apply changes the machine, or refuses and changes nothing.
	apply(*Machine) Result
}

// A Kind names a type of command.
type Kind string

// The kinds of commands.
const (
	KindRegisterNode     Kind = "RegisterNode"
	KindForgetNode       Kind = "ForgetNode"
	KindLabelNode        Kind = "LabelNode"
	KindCordonNode       Kind = "CordonNode"
	KindSetMesh          Kind = "SetMesh"
	KindCreateToken      Kind = "CreateToken"
	KindUseToken         Kind = "UseToken"
	KindRevokeToken      Kind = "RevokeToken"
	KindCreateUser       Kind = "CreateUser"
	KindRevokeUser       Kind = "RevokeUser"
	KindCreatePod        Kind = "CreatePod"
	KindMarkDeleting     Kind = "MarkDeleting"
	KindStopPod          Kind = "StopPod"
	KindDeletePod        Kind = "DeletePod"
	KindDeleteVolume     Kind = "DeleteVolume"
	KindReserve          Kind = "Reserve"
	KindActivate         Kind = "Activate"
	KindAbort            Kind = "Abort"
	KindReturn           Kind = "Return"
	KindComplete         Kind = "Complete"
	KindReign            Kind = "Reign"
	KindFailover         Kind = "Failover"
	KindAbortAndFailover Kind = "AbortAndFailover"
	KindStartOver        Kind = "StartOver"
	KindRestorePod       Kind = "RestorePod"
	KindReplicate        Kind = "Replicate"
	KindKeepStandby      Kind = "KeepStandby"
	KindDropStandby      Kind = "DropStandby"

	KindArm    Kind = "Arm"
	KindDisarm Kind = "Disarm"

	KindRaiseFeatureLevel Kind = "RaiseFeatureLevel"
	KindRecordWarnings    Kind = "RecordWarnings"
	KindJoinCluster       Kind = "JoinCluster"
	KindAdoptPod          Kind = "AdoptPod"
	KindDescribePod       Kind = "DescribePod"
	KindChangeObjects     Kind = "ChangeObjects"
	KindReplacePod        Kind = "ReplacePod"
	KindUpdatePod         Kind = "UpdatePod"
	KindCreateGroup       Kind = "CreateGroup"
	KindAdvanceMember     Kind = "AdvanceMember"
	KindAbortGroup        Kind = "AbortGroup"
	KindBeginColdMove     Kind = "BeginColdMove"
	KindEndColdMove       Kind = "EndColdMove"
	KindForgetColdMove    Kind = "ForgetColdMove"
	KindGrantPermit       Kind = "GrantPermit"
	KindRotateKey         Kind = "RotateKey"
	KindAdvanceRotation   Kind = "AdvanceRotation"
	KindReportKeys        Kind = "ReportKeys"
	KindTaintNode         Kind = "TaintNode"
	KindSetAlarm          Kind = "SetAlarm"
	KindEvacuate          Kind = "Evacuate"
	KindProtect           Kind = "Protect"
	KindSetNetwork        Kind = "SetNetwork"
	KindRecordRebalance   Kind = "RecordRebalance"
	KindReportReadiness   Kind = "ReportReadiness"
	KindSetTrust          Kind = "SetTrust"
	KindUseCopy           Kind = "UseCopy"
	KindDisruptPod        Kind = "DisruptPod"
	KindImportVolume      Kind = "ImportVolume"
	KindReportSleep       Kind = "ReportSleep"
	KindDeleteCopy        Kind = "DeleteCopy"
	KindReportCopy        Kind = "ReportCopy"
	KindFailoverUpdate    Kind = "FailoverUpdate"
	KindNameImage         Kind = "NameImage"
	KindForgetImage       Kind = "ForgetImage"
)

// A Result is the machine's answer to a command. A refusal is a final answer, not an error.
type Result struct {
	// OK means that the command succeeded.
	OK bool `json:"ok"`
	// Reason tells the user why the command was refused.
	Reason string `json:"reason,omitempty"`
	// Cure is a hint on how to fix a refusal. It may be empty.
	Cure string `json:"cure,omitempty"`
	// Pod and Migration are the records that the command concerned, as they are after it, or nil.
	Pod       *Pod       `json:"pod,omitempty"`
	Migration *Migration `json:"migration,omitempty"`
	// Enrolment is the record of the node that [UseToken] admitted. It is nil for other commands.
	Enrolment *Enrolment `json:"enrolment,omitempty"`
}

func (r Result) withHint(hint string) Result {
	r.Cure = hint
	return r
}

func refused(format string, args ...any) Result {
	return Result{Reason: fmt.Sprintf(format, args...)}
}

func unknownPod(name string) string  { return fmt.Sprintf("there is no pod %s", name) }
func unknownNode(name string) string { return fmt.Sprintf("node %s is not known to the mesh", name) }
