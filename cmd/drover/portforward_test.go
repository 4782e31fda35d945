package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestForwardArguments(t *testing.T) {
	for line, want := range map[string]string{
		"redis 6379": "redis [{6379 6379}]", "svc web 8080:http :80": "svc/web [{8080 http} {0 80}]", "job 80 81": "job [{80 80} {81 81}]",
		"redis": "name a pod and a port", "redis http": "needs the colon", "redis 1:0": "from 1 to 65535", "redis 1:65536": "from 1 to 65535", "redis 1:": "is not PORT",
	} {
		target, pairs, err := new(cli).forwardArguments(strings.Fields(line))
		assert.Contains(t, fmt.Sprint(target, " ", pairs, err), want, line)
	}
}

func FuzzPortPair(f *testing.F) {
	f.Add("8080:http")
	f.Fuzz(func(t *testing.T, text string) {
		if pair, err := parsePortPair(text); err == nil {
			require.True(t, pair.remote != "" && strings.HasSuffix(text, pair.remote))
		}
	})
}
