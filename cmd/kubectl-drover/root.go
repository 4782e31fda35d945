package main

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/agent/api/kube/v1alpha1"
	"github.com/drover-mesh/drover/cmd/internal/exit"
	"github.com/drover-mesh/drover/cmd/internal/ui"
)

// cli is one invocation of the plugin: its streams and global flags.
type cli struct {
	in         io.Reader
	out, err   io.Writer
	width      func() int       // terminal width in columns; nil if out is not a terminal
	interrupts <-chan os.Signal // each one ends the command's context
	output     string
	kubeconfig clientcmd.ClientConfig
	cluster    client.WithWatch // see [cli.client]
	started    bool             // the command line was valid
}

// errInterrupted means that the user interrupted the command. It is not printed.
var errInterrupted = errors.New("interrupted")

// run executes a command line and returns the exit code.
func (c *cli) run(ctx context.Context, args []string) int {
	ctx, stop := c.untilInterrupt(ctx)
	defer stop()
	root := c.command()
	root.SetArgs(args)
	root.SetIn(c.in)
	root.SetOut(c.out)
	root.SetErr(c.err)
	cmd, err := root.ExecuteContextC(ctx)
	switch {
	case err == nil:
		return exit.OK
	case errors.Is(err, errInterrupted), ctx.Err() != nil && errors.Is(err, context.Canceled):
		return exit.Interrupted
	case !c.started:
		err = &api.Error{Code: api.InvalidArgument, Why: err.Error(), Cure: "see " + cmd.CommandPath() + " --help"}
	}
	e := *api.AsError(err)
	if ui.Whole(c.output) {
		e.Violations = append([]api.Violation{}, e.Violations...)
		_ = ui.Encode(c.err, c.output, map[string]api.Error{"error": e}) // there is nowhere to report a failure
	} else {
		ui.WriteError(c.err, e)
	}
	return exit.Code(e.Code)
}

// untilInterrupt returns a context that the next interrupt ends.
func (c *cli) untilInterrupt(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-c.interrupts:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

func (c *cli) command() *cobra.Command {
	root := &cobra.Command{
		Use:         "kubectl-drover",
		Annotations: map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl drover"},
		Version:     version,
		Short:       "Live-migrate pods between nodes and clusters",
		Long: `kubectl drover moves running pods between nodes and clusters. A pod keeps its address, its memory, its files and
its open TCP connections.

Exit codes:
  0    success
  1    failure
  2    invalid usage or input
  3    not found
  4    the API server, an agent or the quorum is unreachable
  5    a move failed or was cancelled, and was rolled back
  6    refused in the current state
  130  interrupted`,
		SilenceUsage:  true,
		SilenceErrors: true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := errors.Join(cmd.ValidateRequiredFlags(), cmd.ValidateFlagGroups()); err != nil {
				return err
			}
			c.started = true
			return ui.CheckFormat(c.output)
		},
	}
	flags := root.PersistentFlags()
	flags.StringVarP(&c.output, "output", "o", "table", "output `format`: table, wide, json or yaml")

	rules, overrides := clientcmd.NewDefaultClientConfigLoadingRules(), &clientcmd.ConfigOverrides{}
	flags.StringVar(&rules.ExplicitPath, "kubeconfig", "", "`path` of the kubeconfig file")
	all := clientcmd.RecommendedConfigOverrideFlags("")
	all.CurrentContext.BindStringFlag(flags, &overrides.CurrentContext)
	all.ContextOverrideFlags.Namespace.BindStringFlag(flags, &overrides.Context.Namespace)
	all.ContextOverrideFlags.AuthInfoName.BindStringFlag(flags, &overrides.Context.AuthInfo)
	all.AuthOverrideFlags.Impersonate.BindStringFlag(flags, &overrides.AuthInfo.Impersonate)
	all.AuthOverrideFlags.ImpersonateGroups.BindStringArrayFlag(flags, &overrides.AuthInfo.ImpersonateGroups)
	c.kubeconfig = clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides)

	root.AddCommand(c.migrateCommand(), c.statusCommand(), c.cancelCommand(), c.joinCommand(), c.doctorCommand(), c.uninstallCommand())
	return root
}

// restConfig returns the connection to the cluster that the kubeconfig and the flags select.
func (c *cli) restConfig() (*rest.Config, error) {
	config, err := c.kubeconfig.ClientConfig()
	if err != nil {
		return nil, kubeconfigError(err)
	}
	config.QPS, config.UserAgent = -1, "kubectl-drover/"+version // the API server does its own rate limiting
	return config, nil
}

// namespace returns the namespace of --namespace, or else of the kubeconfig's context.
func (c *cli) namespace() (string, error) {
	namespace, _, err := c.kubeconfig.Namespace()
	if err != nil {
		return "", kubeconfigError(err)
	}
	return namespace, nil
}

// client returns a client for the built-in types and Migrations.
func (c *cli) client() (client.WithWatch, error) {
	if c.cluster != nil {
		return c.cluster, nil
	}
	config, err := c.restConfig()
	if err != nil {
		return nil, err
	}
	types := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(types), v1alpha1.AddToScheme(types)); err != nil {
		return nil, err
	}
	c.cluster, err = client.NewWithWatch(config, client.Options{Scheme: types})
	return c.cluster, err
}

// namespaced returns both the client and the namespace.
func (c *cli) namespaced() (client.WithWatch, string, error) {
	cluster, err := c.client()
	if err != nil {
		return nil, "", err
	}
	namespace, err := c.namespace()
	return cluster, namespace, err
}

// print writes v as JSON or YAML if --output asks for that, and calls text otherwise.
func (c *cli) print(v any, text func(io.Writer) error) error {
	if ui.Structured(c.output) {
		return ui.Encode(c.out, c.output, v)
	}
	return text(c.out)
}
