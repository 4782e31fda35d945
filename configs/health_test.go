package configs

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidHealthSettingsAreRefused(t *testing.T) {
	for field, value := range map[string]string{"hook": "check.sh", "hookEvery": "10ms", "drainWithin": "0s", "maxPercent": "101"} {
		_, err := Parse("agent.yaml", []byte(minimal+"health: {"+field+": "+value+"}"))
		require.ErrorContains(t, err, "health."+field)
	}
}
