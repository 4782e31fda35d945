package configs

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidRebalanceSettingsAreRefused(t *testing.T) {
	for field, value := range map[string]string{"sustain": "10ms", "cooldown": "25h", "movesPerHour": "0", "bytesPerHour": "20"} {
		_, err := Parse("agent.yaml", []byte(minimal+"rebalance: {"+field+": "+value+"}"))
		require.ErrorContains(t, err, "rebalance."+field)
	}
}
