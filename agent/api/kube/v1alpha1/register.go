// Package v1alpha1 defines the Migration resource of the API group drover.dev. Its CustomResourceDefinition is in the Helm chart.
package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// The names under which the API server knows a [Migration].
const (
	Group    = "drover.dev"
	Version  = "v1alpha1"
	Kind     = "Migration"
	Resource = "migrations"
)

// GroupVersion returns the group and version of this package.
func GroupVersion() schema.GroupVersion { return schema.GroupVersion{Group: Group, Version: Version} }

// AddToScheme registers the types of this package.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion(), &Migration{}, &MigrationList{})
	metav1.AddToGroupVersion(s, GroupVersion())
	return nil
}
