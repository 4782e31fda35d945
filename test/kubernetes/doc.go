// Package kubernetes tests drover on real clusters in a lab: east with the nodes ams and nyc, west with fra, and the plain host
// sin. The tests have the build tag "kubernetes" and need root; make test-kubernetes runs them.
//
// One lab serves all tests. If DROVER_KUBERNETES_LAB names a running lab, the tests use that one and leave it running.
package kubernetes
