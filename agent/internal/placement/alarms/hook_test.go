package alarms

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/drover-mesh/drover/state"
)

func writeHook(t *testing.T, path, script string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o700))
}

func TestAlarmsFollowTheHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(t)
		w := m.watcher(curve{})
		w.Config.Hook = filepath.Join(t.TempDir(), "hook")
		go w.Run(t.Context())
		urgentAfter := func(script string) map[string]bool {
			writeHook(t, w.Config.Hook, script)
			pass(time.Duration(w.Config.HookEvery))
			urgent := map[string]bool{}
			for _, a := range m.node("b").Alarms {
				urgent[a.String()] = a.Urgent
			}
			return urgent
		}
		require.Equal(t, map[string]bool{"ups: on battery": false, "fan": false, "heat": true},
			urgentAfter("echo ups 20m on battery; echo; echo fan warn; echo heat now"))
		require.Equal(t, map[string]bool{"ups": true}, urgentAfter("echo ups 4m"))
		require.Equal(t, map[string]bool{"ups": true}, urgentAfter("exit 1"))
		require.Contains(t, m.events(), "HealthHookFailed")
		require.Empty(t, urgentAfter("true"))
	})
}

func TestABrokenHookSaysWhy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "hook")
	for script, want := range map[string]string{
		"echo no sensor >&2; exit 3":  "no sensor",
		"yes":                         "printed more than 16",
		"echo ups":                    "want a name, then",
		"echo ups soon":               "want a name, then",
		"echo a/b now":                "name of the alarm",
		"echo ups now; echo ups warn": "twice",
		"seq -f 'disk%g now' 17":      "more than 16 alarms",
	} {
		writeHook(t, path, script)
		_, err := runHook(t.Context(), path)
		require.ErrorContains(t, err, want, script)
	}
}

func FuzzParseHook(f *testing.F) {
	f.Add("ups 20m on battery\n\nfan warn\r\nheat now")
	f.Fuzz(func(t *testing.T, text string) {
		alarms, _ := parseHook(text, time.Unix(0, 0))
		require.LessOrEqual(t, len(alarms), state.MaxAlarms)
		for _, a := range alarms {
			require.Empty(t, a.Invalid())
		}
	})
}
