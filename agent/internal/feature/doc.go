// Package feature is the contract between the agent and its features. A feature's constructor takes an [Env] and the earlier
// features that it needs. It runs nothing, and returns its [Work] along with the components that later features use.
//
// It may import the folders up to driver, in the order of docs/ARCHITECTURE.md.
package feature
