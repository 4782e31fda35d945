package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/drover-mesh/drover/internal/kube"
	"github.com/drover-mesh/drover/internal/kube/install"
)

// chainer keeps drover's plugin in the CNI's configuration.
type chainer interface {
	Chain() (plugins []string, err error)
}

// CheckCNI chains drover's plugin, and reports the result. It returns the plugins that need a test move.
//
// A CNI that is unfit leaves the node ready, so that drover can still be upgraded and uninstalled there.
func (m *Member) CheckCNI() (unknown []string, err error) {
	plugins, err := m.Chainer.Chain()
	if _, unfit := errors.AsType[*install.UnfitError](err); unfit {
		m.Reporter.Chained(plugins, nil)
	} else {
		m.Reporter.Chained(plugins, err)
	}
	unknown, byName := m.Settings.CNI.Judge(plugins)
	return unknown, cmp.Or(byName, err) // the fix for Cilium covers both
}

// PreflightCNI refuses a move to or from this node unless its CNI is known to work, or has passed a test move.
func (m *Member) PreflightCNI(ctx context.Context, move kube.Move) (f kube.Findings, err error) {
	unknown, err := m.CheckCNI()
	if err != nil {
		unfit, ok := errors.AsType[*install.UnfitError](err)
		if !ok {
			unfit = &install.UnfitError{Reason: err.Error(), Fix: "run kubectl drover doctor"}
		}
		f.Refuse(unfit.Reason, unfit.Fix)
		return f, nil
	}
	if len(unknown) > 0 && m.Settings.Cluster.MovableCIDR.IsValid() { // no test move could pass
		f.Refuse(fmt.Sprintf("drover does not know the CNI plugin %s, so pods get no address from cluster.movableCIDR", unknown[0]),
			fmt.Sprintf("if %s lets pods use addresses that it has not assigned, add it to the chart's cni.allow in cluster %s, "+
				"run kubectl drover doctor, and create the pods of the RuntimeClass again", unknown[0], m.Settings.Cluster.Name))
		return f, nil
	}
	if isTest := move.Pod.Namespace == m.Namespace && move.Pod.Labels[install.ComponentLabel] == install.TaskComponent; isTest || len(unknown) == 0 {
		return f, nil
	}
	record, err := m.Client.CoreV1().ConfigMaps(m.Namespace).Get(ctx, install.TestedCNIMap, metav1.GetOptions{})
	if err == nil {
		tested := strings.Split(record.Data[install.TestedCNIKey], "\n")
		unknown = slices.DeleteFunc(unknown, func(name string) bool { return slices.Contains(tested, name) })
	} else if !apierrors.IsNotFound(err) {
		return f, fmt.Errorf("reading which CNI plugins have been tested: %w", err)
	}
	for _, name := range unknown {
		f.Refuse(fmt.Sprintf("drover does not know the CNI plugin %s, and no test move has passed with it", name),
			fmt.Sprintf("run kubectl drover doctor in cluster %s; if that has only one node, add %s to the chart's cni.allow", m.Settings.Cluster.Name, name))
	}
	return f, nil
}
