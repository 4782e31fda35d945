package state

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func buildOf(arch, digest, manifest string) Build {
	long := func(digit string) Digest { return Digest("sha256:" + strings.Repeat(digit, 64)) }
	return Build{Name: "docker.io/library/app:1", Arch: arch, Digest: long(digest), Manifest: long(manifest), Node: "ams"}
}

func TestTheLastBuildOfANameWins(t *testing.T) {
	m, first, second := small(t), buildOf("amd64", "1", "a"), buildOf("amd64", "2", "b")
	refuses(t, m, NameImage{Build: first}, "level")
	m.t.level = LevelWorkloads
	refuses(t, m, NameImage{Build: buildOf("amd64", "x", "a")}, "image "+first.Name)
	applyAll(t, m, NameImage{Build: first}, NameImage{Build: second}, NameImage{Build: first, IfUnset: true}, ForgetImage{first})
	m = reopened(t, m)
	require.Equal(t, []Build{second}, m.View().Builds(first.Name))
	must(t, m, ForgetImage{second})
	require.Empty(t, m.View().Builds(first.Name))
}

func TestArchitecturesOfOneIndexChangeTogether(t *testing.T) {
	m, next, own := small(t), buildOf("amd64", "4", "c"), buildOf("s390x", "3", "b")
	m.t.level = LevelWorkloads
	for _, b := range []Build{buildOf("amd64", "1", "a"), buildOf("arm64", "2", "a"), own, next} {
		must(t, m, NameImage{Build: b})
	}
	require.Equal(t, []Build{next, {Name: next.Name, Arch: "arm64", Manifest: next.Manifest, Node: "ams"}, own}, m.View().Builds(next.Name))
}
