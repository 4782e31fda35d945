package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"
)

const unknownVersion = "unknown"

// version is set by the linker (-X main.version=...), or else by main from the build information.
var version = unknownVersion

// buildVersion prefers the linker's version. Without one it returns the module version that go install and go build record.
func buildVersion(linked string, info *debug.BuildInfo) string {
	if linked != unknownVersion || info == nil || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return linked
	}
	return info.Main.Version
}

func (c *cli) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Show the version",
		Example: "  drover version\n  drover version -o json",
		Args:    noArgs,
		RunE:    func(*cobra.Command, []string) error { return c.printVersion() },
	}
}

// addVersionFlag makes "drover --version" the same as "drover version". Cobra's own flag would ignore --output.
func (c *cli) addVersionFlag(root *cobra.Command) {
	asked := root.Flags().Bool("version", false, "show the version")
	root.Args = noArgs
	root.RunE = func(cmd *cobra.Command, _ []string) error {
		if *asked {
			return c.printVersion()
		}
		return cmd.Help()
	}
}

func (c *cli) printVersion() error {
	if err := c.checkOutput(); err != nil {
		return err
	}
	v := map[string]string{"version": version, "go": runtime.Version(), "platform": runtime.GOOS + "/" + runtime.GOARCH}
	return c.print(v, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "drover %s (%s, %s)\n", v["version"], v["go"], v["platform"])
		return err
	})
}
