// Package benchlab guards the labs of users from benchmarks.
package benchlab

import (
	"errors"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/test/lab"
)

// CheckName refuses the name of a lab that exists, because a benchmark takes its lab down at the end.
func CheckName(name string) error {
	if err := lab.CheckName(name); err != nil {
		return err
	}
	_, err := lab.Open(name)
	if errors.Is(err, lab.ErrNotUp) {
		return nil
	}
	return errors.Join(api.Errorf(api.AlreadyExists, "benchmarking", "there is a lab %s already", name).
		WithCure("choose another --name, or remove it by drover lab down --name "+name), err)
}
