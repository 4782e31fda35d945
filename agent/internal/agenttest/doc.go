// Package agenttest has fakes and fixtures for the tests of the agent's packages.
//
// It may import the folders up to server, in the order of docs/ARCHITECTURE.md.
package agenttest
