// Package agenttest has fakes and fixtures for the tests of the agent's packages.
package agenttest
