// Command drover-runtime is the OCI runtime of drover's RuntimeClass. It takes runc's command line; see package wrapper.
package main

import (
	"os"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/kube/wrapper"
)

func main() {
	os.Exit(wrapper.Wrapper{Store: shim.Dir, Runc: shim.RuncLink}.Run(os.Args[1:]))
}
