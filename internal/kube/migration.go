package kube

import (
	"crypto/sha256"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/internal/kube/annotation"
)

// Involves reports whether a Migration names the pod, or has created it as its target.
func Involves(m *v1alpha1.Migration, pod *corev1.Pod) bool {
	return m.Spec.Pod == pod.Name || Created(m, pod)
}

// Created reports whether the move of a Migration has created that Pod object, on its target or during a rollback.
func Created(m *v1alpha1.Migration, pod *corev1.Pod) bool {
	return strings.HasPrefix(pod.Annotations[annotation.Move], m.MoveID())
}

// Outcome describes a finished Migration in one line, with the first reason against the move.
func Outcome(m *v1alpha1.Migration) string {
	if len(m.Status.Refusals) == 0 {
		return m.Status.Message
	}
	return m.Status.Message + ": " + m.Status.Refusals[0].Reason
}

// DerivedName returns an object name of at most 63 characters that starts like prefix, and is unique to all its arguments.
func DerivedName(prefix string, keys ...string) string {
	sum := sha256.Sum256([]byte(prefix + "/" + strings.Join(keys, "/")))
	return fmt.Sprintf("%s-%x", strings.TrimRight(prefix[:min(len(prefix), 52)], ".-"), sum[:5])
}
