package main

import (
	"errors"
	"net/url"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
)

func kubeconfigError(err error) error {
	if clientcmd.IsEmptyConfig(err) {
		err = errors.New("no cluster is configured")
	}
	return api.Errorf(api.InvalidArgument, "reading the kubeconfig", "%w", err).WithCure("choose a cluster with --kubeconfig, --context or KUBECONFIG")
}

// requestError explains a failed request for Migrations. It returns nil if err is nil.
func requestError(what string, err error) error {
	if err == nil {
		return nil
	}
	e := api.Errorf(api.Internal, what, "%w", err)
	switch {
	case meta.IsNoMatchError(err):
		e.Code, e.Why, e.Cure = api.FailedPrecondition, "this cluster has no Migration resource", "install drover's Helm chart, or choose another cluster with --context"
	case apierrors.IsForbidden(err):
		e.Code, e.Cure = api.FailedPrecondition, "ask for a role that may create, get, list, watch and delete migrations.drover.dev in this namespace"
	case apierrors.IsNotFound(err):
		e.Code = api.NotFound
	case apierrors.IsInvalid(err):
		e.Code = api.InvalidArgument
		if status, ok := errors.AsType[*apierrors.StatusError](err); ok && status.ErrStatus.Details != nil {
			for _, cause := range status.ErrStatus.Details.Causes {
				if cause.Field != "" && cause.Field != "<nil>" { // otherwise a note that some rules were not checked
					e.Why, e.Violations = "the Migration is invalid", append(e.Violations, api.Violation{Field: cause.Field, Why: cause.Message})
				}
			}
		}
	case unreachable(err):
		e.Code, e.Cure = api.Unavailable, "check the connection with kubectl cluster-info"
	}
	return e
}

// unreachable reports whether the API server did not answer, or asked to try again later.
func unreachable(err error) bool {
	_, network := errors.AsType[*url.Error](err)
	return network || apierrors.IsServiceUnavailable(err) || apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err) ||
		apierrors.IsTooManyRequests(err) || apierrors.IsInternalError(err)
}

// outcome returns the error of a finished Migration, or nil if it did what was asked.
func outcome(m *v1alpha1.Migration) error {
	s := m.Status
	if s.Phase.OK() {
		return nil
	}
	e := &api.Error{Code: api.Internal, What: "moving " + subject(m), Why: s.Message, Cure: s.Fix, Refusals: refusals(s)}
	switch s.Reason {
	case v1alpha1.ReasonCannotMove, v1alpha1.ReasonAlreadyMoving:
		e.Code = api.FailedPrecondition
	case v1alpha1.ReasonInvalid:
		e.Code = api.InvalidArgument
	case v1alpha1.ReasonNotFound:
		e.Code = api.NotFound
	case v1alpha1.ReasonUnavailable:
		e.Code = api.Unavailable
	case v1alpha1.ReasonRolledBack:
		e.Code = api.Aborted
	case v1alpha1.ReasonCancelled, v1alpha1.ReasonPodDeleted:
		e.Code = api.Canceled
	}
	return e
}

func refusals(s v1alpha1.MigrationStatus) (all []api.Refusal) {
	for _, r := range s.Refusals {
		all = append(all, api.Refusal{Node: r.Subject, Reason: r.Reason, Cure: r.Fix})
	}
	return all
}
