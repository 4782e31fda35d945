package supervisor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
)

// fourContainers returns a manifest with two init containers, two regular ones, and the given restartPolicy.
func fourContainers(t *testing.T, policy string) *pod.Manifest {
	m, err := pod.ParseManifest([]byte(`
apiVersion: v1
kind: Pod
metadata: {name: four}
spec:
  restartPolicy: ` + policy + `
  initContainers:
  - {name: first, image: a, command: [a]}
  - {name: second, image: a, command: [a]}
  containers:
  - {name: web, image: a, command: [a]}
  - {name: app, image: a, command: [a]}
`))
	require.NoError(t, err)
	return m
}

// at builds a status from one letter for each container: C is created, R running, 0 succeeded, and F failed.
func at(states string) pod.Status {
	s := pod.Status{}
	for i, name := range []string{"first", "second", "web", "app"} {
		c := pod.ContainerStatus{Name: name, Init: i < 2}
		switch states[i] {
		case 'C':
			c.Phase = pod.Created
		case 'R':
			c.Phase, c.Pid = pod.Running, 1
		case '0':
			c.Phase = pod.Exited
		case 'F':
			c.Phase, c.ExitCode = pod.Exited, 3
		}
		s.Containers = append(s.Containers, c)
	}
	return s
}

func TestContainersStartInOrder(t *testing.T) {
	for _, c := range []struct {
		policy, states string
		start          []string
		begun          bool
	}{
		{"Always", "CCCC", []string{"first"}, false},
		{"Always", "RCCC", nil, false},
		{"Always", "0CCC", []string{"second"}, false},
		{"Always", "0RCC", nil, false},
		{"Always", "00CC", []string{"web", "app"}, false},
		{"Always", "00RC", []string{"app"}, false},
		{"Always", "00RR", nil, true},
		{"Always", "000R", []string{"web"}, true},
		{"OnFailure", "000R", nil, true},
		{"OnFailure", "00FR", []string{"web"}, true},
		{"Never", "00FR", nil, true},
		{"Always", "FCCC", []string{"first"}, true},
		{"OnFailure", "0FCC", []string{"second"}, true},
		{"Never", "0FCC", nil, true},
	} {
		m := fourContainers(t, c.policy)
		require.Equal(t, c.start, due(m, at(c.states), func(pod.ContainerStatus) bool { return true }), "%s %s", c.policy, c.states)
		require.Equal(t, c.begun, allStarted(m, at(c.states)), "%s %s", c.policy, c.states)
		for _, name := range due(m, at(c.states), func(pod.ContainerStatus) bool { return false }) {
			require.Contains(t, c.states, "C", "%s waits for its back-off", name)
		}
	}
}

func TestFinished(t *testing.T) {
	for _, c := range []struct {
		policy, states string
		finished       bool
		reason         string
	}{
		{"Always", "0000", false, ""},
		{"OnFailure", "0000", true, ""},
		{"OnFailure", "00F0", false, ""},
		{"Never", "0000", true, ""},
		{"Never", "000F", true, "container app exited with code 3"},
		{"Never", "00RF", false, ""},
		{"Never", "F0CC", true, "init container first exited with code 3"},
		{"Always", "F0CC", false, ""},
		{"Never", "CCCC", false, ""},
		{"Never", "00CC", false, ""},
	} {
		finished, reason := Finished(fourContainers(t, c.policy), at(c.states))
		require.Equal(t, c.finished, finished, "%s %s", c.policy, c.states)
		if finished {
			require.Equal(t, c.reason, reason)
		}
	}
}
