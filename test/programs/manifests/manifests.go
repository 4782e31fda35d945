// Package manifests has the pods that run the servers of package programs. It stands apart so that who only runs one needn't
// have the clients of all of them.
package manifests

import (
	"embed"
	"fmt"
)

//go:embed *.yaml
var files embed.FS

// Of returns the pod that runs a program, as YAML; its image has the program's name.
func Of(program string) ([]byte, error) {
	data, err := files.ReadFile(program + ".yaml")
	if err != nil {
		return nil, fmt.Errorf("program %s: %w", program, err)
	}
	return data, nil
}

// PostgresPackages are what the image of postgres holds.
func PostgresPackages() []string { return []string{"postgresql-15", "dash", "coreutils"} }
