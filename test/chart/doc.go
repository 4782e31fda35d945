// Package chart tests the Helm chart with a real helm template. It needs no cluster; make test-components runs it.
package chart
