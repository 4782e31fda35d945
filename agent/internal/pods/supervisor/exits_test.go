package supervisor

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/agent/pod"
	"github.com/drover-mesh/drover/state"
)

func TestFinalExitsGetEvents(t *testing.T) {
	report := func(policy string, status pod.Status) (lines []string) {
		m := fourContainers(t, policy)
		for _, c := range unreportedExits(m, status) {
			e := exitEvent(state.Pod{Name: "four"}, m, c)
			lines = append(lines, e.Type+" "+e.Reason+": "+e.Message)
		}
		return lines
	}
	const because = "; not restarted, because restartPolicy is "
	require.Empty(t, report("Always", at("000F")))
	require.Empty(t, report("OnFailure", at("0FCC")))
	require.Equal(t, []string{"Normal Completed: container web exited with code 0" + because + "OnFailure"}, report("OnFailure", at("000F")))
	require.Equal(t, []string{"Warning Failed: container app exited with code 3" + because + "Never"}, report("Never", at("00RF")))
	require.Equal(t, []string{"Warning Failed: init container second exited with code 3" + because + "Never"}, report("Never", at("0FCC")))

	status := at("00FF")
	status.Containers[2].ExitReported, status.Containers[3].OOMKilled = true, true
	require.Equal(t, []string{"Warning OOMKilled: container app ran out of memory (OOMKilled, exit code 3)" + because + "Never"}, report("Never", status))
}
