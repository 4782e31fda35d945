// Package examples holds the example manifests, for the benchmarks that run them.
package examples

import _ "embed" // for the manifests

// Visits is a visit counter in three tiers: nginx, Python and Redis.
//
//go:embed visits.yaml
var Visits string
