package ruleset

import (
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func FuzzCompleteRule(f *testing.F) {
	f.Add([]byte{16, 0, 1, 0, 9, 0, 1, 0, 'm', 'e', 't', 'a', 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, expressions []byte) {
		rule, _ := completeRule(item{attributes: attributes{{Type: unix.NFTA_RULE_EXPRESSIONS, Data: expressions}}})
		require.Equal(t, expressions, rule.get(unix.NFTA_RULE_EXPRESSIONS))
		require.LessOrEqual(t, len(rule.attributes), 2)
	})
}
