package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestRepository(t *testing.T) {
	found, err := findTests(os.DirFS("../../.."))
	require.NoError(t, err)
	all := suites(found)
	tests, err := catalog(all, found)
	require.NoError(t, err)

	t.Run("no suite is empty", func(t *testing.T) {
		for _, s := range all {
			require.True(t, slices.ContainsFunc(tests, func(t test) bool { return t.suite == s }), s.name)
		}
	})
	t.Run("the lists name real tests", func(t *testing.T) {
		for suite, functions := range map[string][]string{
			"moves": firstMoves, "mesh": slices.Concat(atMostOneCopy, broadMeshTests), "strict": inStrictMeshes,
			"kubernetes": slices.Concat(broadKubernetesTests, slowKubernetesTests), "kubernetes-legacy": onLegacyClusters,
		} {
			for _, f := range functions {
				require.True(t, slices.ContainsFunc(tests, func(t test) bool { return t.suite.name == suite && t.function == f }), "suite %s lacks %s", suite, f)
			}
		}
	})
	t.Run("shards divide the tests evenly", func(t *testing.T) {
		seen := map[id]int{}
		for number := range 12 {
			part := shard{number + 1, 12}.take(tests)
			require.InDelta(t, len(tests)/12, len(part), 1)
			for _, group := range bySuite(tests) {
				require.InDelta(t, len(group)/12, len(filter(part, func(t test) bool { return t.suite == group[0].suite })), 1)
			}
			for _, id := range ids(part) {
				seen[id]++
			}
		}
		for _, id := range ids(tests) {
			require.Equal(t, 1, seen[id], id)
		}
	})
	t.Run("samples repeat, and reach every test in time", func(t *testing.T) {
		pool, err := ofSuites(tests, []string{"mesh", "kubernetes"})
		require.NoError(t, err)
		seen := map[test]int{}
		const commits = 300
		for commit := range commits {
			fixed, drawn := sample(pool, fmt.Sprint(commit))
			_, again := sample(pool, fmt.Sprint(commit))
			require.Equal(t, ids(drawn), ids(again))
			require.Len(t, drawn, 13)
			for _, t := range slices.Concat(fixed, drawn) {
				seen[t]++
			}
		}
		for _, one := range pool {
			require.Equal(t, slices.Contains(slowKubernetesTests, one.function), seen[one] == 0, one.name)
			if slices.Contains(atMostOneCopy, one.function) {
				require.Equal(t, commits, seen[one], one.name)
			}
		}
	})
	t.Run("the linter sees every build tag", func(t *testing.T) {
		makefile, err := os.ReadFile("../../../Makefile")
		require.NoError(t, err)
		_, rest, _ := strings.Cut(string(makefile), "\nTAGS = ")
		linted := strings.Split(strings.Fields(rest)[0], ",")
		for _, f := range found {
			if f.constraint != otherPlatform {
				require.Subset(t, linted, strings.Fields(strings.ReplaceAll(f.constraint, "&&", "")))
			}
		}
	})
}

func TestATestInNoSuiteIsAnError(t *testing.T) {
	for file, header := range map[string]string{
		"a/a_test.go": "//go:build weekly", "a/b_test.go": "//go:build root && weekly", "a/c_test.go": "//go:build !linux", "a/d_mips_test.go": "",
	} {
		found, err := findTests(fstest.MapFS{file: {Data: []byte(header + "\n\npackage a\nfunc TestLost(t *testing.T) {}")}})
		require.NoError(t, err)
		_, err = catalog(suites(found), found)
		require.ErrorContains(t, err, "a/TestLost is in no suite")
	}
}

func TestAPackagesCodeDecidesItsSuites(t *testing.T) {
	tree := fstest.MapFS{}
	for name, text := range map[string]string{
		"plain/x_test.go":          "func TestA() {}; func TestMain() {}; func Testify() {}; func (s) TestMethod() {}",
		"plain/testdata/x_test.go": "func TestData() {}",
		"random/x_test.go":         "func FuzzB() { testing.Short() }",
		"busy/x.go":                "func TestNotInATestFile() { go f() }",
		"busy/x_test.go":           "func TestC() {}",
		"client/x.go":              `import "k8s.io/client-go/rest"`,
		"kube/x_test.go":           `import "` + module + `client"; var mu sync.Mutex; func TestD() {}`,
		"test/tool/e_test.go":      "func TestE(t *testing.T) { go f() }",
	} {
		tree[name] = &fstest.MapFile{Data: []byte("package x; " + text)}
	}
	found, err := findTests(tree)
	require.NoError(t, err)
	tests, err := catalog(suites(found), found)
	require.NoError(t, err)
	require.Equal(t, []id{
		{"unit", "busy/TestC"}, {"unit", "kube/TestD"}, {"unit", "plain/TestA"}, {"unit", "random/FuzzB"}, {"unit", "test/tool/TestE"},
		{"seeds", "random/FuzzB"}, {"race", "busy/TestC"}, {"race-slow", "kube/TestD"}, {"race-slow", "test/tool/TestE"}, {"fuzz", "random"},
	}, ids(filter(tests, func(t test) bool { return t.script == "" || t.suite.name == "fuzz" })))
}

func TestTestsOfOneNetworkRunOnlyThere(t *testing.T) {
	const source = "//go:build kubernetes\n\npackage x; func TestOneNetworkJoins() {}; func TestOther() {}"
	found, err := findTests(fstest.MapFS{kubernetesDir + "/x_test.go": {Data: []byte(source)}})
	require.NoError(t, err)
	tests, err := catalog(suites(found), found)
	require.NoError(t, err)
	require.Equal(t, []id{{"kubernetes", kubernetesDir + "/TestOther"}, {"kubernetes-one-network", kubernetesDir + "/TestOneNetworkJoins"}},
		ids(filter(tests, func(t test) bool { return t.script == "" })))
}

func FuzzParseShard(f *testing.F) {
	for _, seed := range []string{"3/12", "0/12", "13/12", "3", "1/0", "-1/-1", "1/2/3", "1/99999999999999999999"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if s, err := parseShard(text); err == nil {
			require.Len(t, s.take(make([]test, s.of)), 1)
		}
	})
}
