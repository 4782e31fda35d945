package tutorial

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOnlyTimesSizesAndProgressMayDiffer(t *testing.T) {
	const shown = "  freeze  133 ms\n  final  53 ms  31.5 KiB\nredis runs on fra. Downtime 172 ms\n:2\n"
	for output, same := range map[string]bool{
		"  round 3\n  freeze  1 ms\n  final  9 ms\nredis runs on fra. Downtime 1.2 s\n:2\r\n": true,
		"  freeze  1 ms\n  final  9 ms\nredis runs on ams. Downtime 172 ms\n:2\n":             false,
		"  freeze  1 ms\n  final  9 ms\nredis runs on fra. Downtime 172 ms\n:1\n":             false,
		"  final  9 ms\n  freeze  1 ms\nredis runs on fra. Downtime 172 ms\n:2\n":             false,
		"": false,
	} {
		assert.Equal(t, same, compare(shown, output) == nil, output)
	}
}

func TestLinesThatThePageLacksFail(t *testing.T) {
	assert.NoError(t, compare("hello\n", "hello\n"))
	for _, output := range []string{"Warning: x\nhello\n", "hello\nhello\n", "hello\n  more\n"} {
		assert.Error(t, compare("hello\n", output), output)
	}
	assert.Error(t, compare("  freeze\ndone\n", "  freeze\nWarning: x\ndone\n"))
}
