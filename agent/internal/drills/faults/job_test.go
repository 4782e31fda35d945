package faults

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	droverv1 "github.com/drover-mesh/drover/agent/api/v1"
)

func TestInvalidFaultIsRefused(t *testing.T) {
	second := durationpb.New(time.Second)
	for want, f := range map[string]*droverv1.Fault{
		"ids of a drill and a fault": {Id: "../f", Kind: diskFull, Duration: second},
		`kind "power-loss"`:          {Id: "f", Kind: "power-loss", Duration: second},
		"a kill has no duration":     {Id: "f", Kind: kill, Process: theAgent, Duration: second},
		"duration 0s":                {Id: "f", Kind: pause, Process: theAgent},
		"duration 1h0m0s":            {Id: "f", Kind: "partition", Duration: durationpb.New(time.Hour)},
		`not "sshd"`:                 {Id: "f", Kind: kill, Process: "sshd"},
		"cores, not 65":              {Id: "f", Kind: cpuPressure, Cores: 65, Duration: second},
		"of memory":                  {Id: "f", Kind: memoryPressure, MemoryBytes: 1 << 63, Duration: second},
	} {
		require.ErrorContains(t, validate(&droverv1.Drill{Id: "d"}, f), want)
	}
}
