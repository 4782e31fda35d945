package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

func filter(tests []test, keep func(test) bool) []test {
	return slices.DeleteFunc(slices.Clone(tests), func(t test) bool { return !keep(t) })
}

// bySuite splits tests that are in the catalog's order.
func bySuite(tests []test) (groups [][]test) {
	for i, t := range tests {
		if i == 0 || t.suite != tests[i-1].suite {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], t)
	}
	return groups
}

// ofSuites returns the tests of the named suites, or all if there is no name.
func ofSuites(tests []test, names []string) ([]test, error) {
	var known []string
	for _, group := range bySuite(tests) {
		known = append(known, group[0].suite.name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("no suite is named %q; choose from: %s", name, strings.Join(known, " "))
		}
	}
	return filter(tests, func(t test) bool { return len(names) == 0 || slices.Contains(names, t.suite.name) }), nil
}

func matching(tests []test, pattern string) ([]test, error) {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("RUN=%s: %w", pattern, err)
	}
	tests = filter(tests, func(t test) bool { return re.MatchString(t.name) || t.script == "" && re.MatchString(t.function) })
	if len(tests) == 0 {
		return nil, fmt.Errorf("RUN=%s matches no test of these suites; make test-list prints the names", pattern)
	}
	return tests, nil
}

const maxShards = 1000

// shard is one of several equal parts of the tests. Its number starts at 1.
type shard struct{ number, of int }

func parseShard(text string) (shard, error) {
	first, second, _ := strings.Cut(text, "/")
	number, numberErr := strconv.Atoi(first)
	of, ofErr := strconv.Atoi(second)
	if numberErr != nil || ofErr != nil || number < 1 || number > of || of > maxShards {
		return shard{}, fmt.Errorf("SHARD=%s is not a shard: write 3/12 for the third of twelve, with at most %d in all", text, maxShards)
	}
	return shard{number, of}, nil
}

// take gives the shard an equal part of each suite, so that all shards take about as long. The part is contiguous, so that the
// shard builds few packages.
func (s shard) take(tests []test) (taken []test) {
	dealt := 0
	for _, group := range bySuite(tests) {
		owners := make([]int, len(group))
		for i := range owners {
			owners[i] = (dealt+i)%s.of + 1
		}
		dealt += len(group)
		slices.Sort(owners)
		for i, t := range group {
			if owners[i] == s.number {
				taken = append(taken, t)
			}
		}
	}
	return taken
}

// sample returns the mesh and Kubernetes tests that CI always runs, and the others that the seed draws.
func sample(tests []test, seed string) (fixed, drawn []test) {
	rank := func(t test) []byte {
		sum := sha256.Sum256([]byte(seed + " " + t.name))
		return sum[:]
	}
	for _, part := range []struct {
		suite         string
		draws         int
		always, never []string
	}{
		{"mesh", 10, slices.Concat(atMostOneCopy, broadMeshTests), nil},
		{"kubernetes", 3, broadKubernetesTests, slowKubernetesTests},
	} {
		var others []test
		for _, t := range tests {
			switch {
			case t.suite.name != part.suite || slices.Contains(part.never, t.function):
			case slices.Contains(part.always, t.function):
				fixed = append(fixed, t)
			default:
				others = append(others, t)
			}
		}
		slices.SortFunc(others, func(a, b test) int { return bytes.Compare(rank(a), rank(b)) })
		drawn = append(drawn, others[:min(part.draws, len(others))]...)
	}
	return fixed, drawn
}
