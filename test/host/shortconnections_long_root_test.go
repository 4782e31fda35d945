//go:build root && long

package host

import "testing"

func TestShortConnectionsSurvive300Moves(t *testing.T) { moveWithShortConnections(t, longName, 300) }
