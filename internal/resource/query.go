package resource

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/labels"
)

const (
	// MaxNames limits the resources that one command line names.
	MaxNames = 10_000
	// MaxSelector limits a label selector, in bytes.
	MaxSelector = 4096
)

// A Query asks for resources of one kind.
type Query struct {
	Kind  string
	Names []string // none means all
}

// UnknownKindError is a word that names no kind.
type UnknownKindError struct{ Word string }

func (e UnknownKindError) Error() string {
	if Instead(e.Word) != "" {
		return fmt.Sprintf("drover has no resource %q", e.Word)
	}
	return fmt.Sprintf("%.64q is not a kind of resource", e.Word)
}

// IsKinds reports whether a word is meant as the kinds of [Parse], even if drover lacks them.
func IsKinds(word string) bool {
	return word == "all" || strings.Contains(word, ",") || KindOf(word) != "" || Instead(word) != ""
}

// Parse reads "KIND[,KIND...] [NAME...]" or "KIND/NAME...". The kind "all" stands for pods, Services and workloads. The result has
// each kind and name once, in the order of the arguments.
func Parse(args []string) (queries []Query, err error) {
	switch {
	case len(args) == 0:
		return nil, errors.New("name a kind of resource, such as pods")
	case len(args) > MaxNames:
		return nil, fmt.Errorf("that is more than the limit of %d names", MaxNames)
	case !strings.Contains(args[0], "/"):
		return parseKinds(args[0], args[1:])
	}
	for _, arg := range args {
		word, name, _ := strings.Cut(arg, "/")
		kind := KindOf(word)
		if name == "" {
			return nil, fmt.Errorf("%.64q is not of the form KIND/NAME", arg)
		} else if kind == "" {
			return nil, UnknownKindError{word}
		}
		queries = add(queries, kind, name)
	}
	return queries, nil
}

func parseKinds(list string, names []string) (queries []Query, err error) {
	if i := slices.IndexFunc(names, func(name string) bool { return name == "" || strings.Contains(name, "/") }); i >= 0 {
		return nil, fmt.Errorf("%.64q is not a name: give KIND NAME or KIND/NAME, not both", names[i])
	}
	for word := range strings.SplitSeq(list, ",") {
		kinds := []string{KindOf(word)}
		if word == "all" && len(names) > 0 {
			return nil, errors.New("all takes no names: use -l, or name the kinds")
		} else if word == "all" {
			kinds = []string{Pod, "Service", "DaemonSet", "Deployment", "StatefulSet", "CronJob", "Job"}
		} else if kinds[0] == "" {
			return nil, UnknownKindError{word}
		}
		for _, kind := range kinds {
			queries = add(queries, kind, names...)
		}
	}
	return queries, nil
}

func add(queries []Query, kind string, names ...string) []Query {
	i := slices.IndexFunc(queries, func(q Query) bool { return q.Kind == kind })
	if i < 0 {
		i, queries = len(queries), append(queries, Query{Kind: kind})
	}
	for _, name := range names {
		if !slices.Contains(queries[i].Names, name) {
			queries[i].Names = append(queries[i].Names, name)
		}
	}
	return queries
}

// ParseSelector reads a label selector. An empty one matches everything.
func ParseSelector(text string) (labels.Selector, error) {
	if len(text) > MaxSelector {
		return nil, fmt.Errorf("the selector is longer than the limit of %d bytes", MaxSelector)
	}
	selector, err := labels.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("the selector is not valid: %w", err)
	}
	return selector, nil
}
