package api

import droverv1 "github.com/drover-mesh/drover/agent/api/v1"

// The reasons of an [UnhealthyObject].
const (
	UnhealthyFailed      = "Failed"      // a Job, or the update of a Deployment
	UnhealthyShortOfPods = "ShortOfPods" // a workload
	UnhealthyNoEndpoints = "NoEndpoints" // a Service
	UnhealthyNotReady    = "NotReady"    // a pod without a workload
)

// UnhealthyObject is a workload, a Service, or a pod without a workload that needs attention.
type UnhealthyObject struct {
	Kind      string `json:"kind"` // as in a manifest
	Namespace string `json:"namespace"`
	Name      string `json:"name"` // without the namespace
	Reason    string `json:"reason"`
	Message   string `json:"message"` // a sentence that names the object
}

func (u UnhealthyObject) toProto() *droverv1.UnhealthyObject {
	return &droverv1.UnhealthyObject{Kind: u.Kind, Namespace: u.Namespace, Name: u.Name, Reason: u.Reason, Message: u.Message}
}

func unhealthyFromProto(all []*droverv1.UnhealthyObject) (out []UnhealthyObject) {
	for _, u := range all {
		out = append(out, UnhealthyObject{Kind: u.GetKind(), Namespace: u.GetNamespace(), Name: u.GetName(), Reason: u.GetReason(), Message: u.GetMessage()})
	}
	return out
}
