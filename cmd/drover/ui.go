package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/drover-mesh/drover/agent/api"
	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/cmd/internal/web"
)

func (c *cli) uiCommand() *cobra.Command {
	var host string
	var port uint16
	cmd := &cobra.Command{
		Use:   "ui",
		Short: "Show the mesh in a web browser",
		Long: `Serves the web view until you press Ctrl-C, and prints a link to it. The view shows the sites, nodes, pods, moves,
events and logs, and can start and cancel moves. It has your own rights, or those of --context.

A link opens one session, and expires if it is not used within 15 minutes. For another link, press Enter or send
SIGUSR1 to the process. With -o json, each link is one line.

The view listens on loopback only. To use it from another machine, forward the port with ssh -L. If the local port
differs, change it in the link.`,
		Example: `  drover ui
  drover ui --port 8080    # on your own machine: ssh -L 8080:127.0.0.1:8080 HOST
  drover ui -o json`,
		Args: noArgs,
		RunE: c.query(func(ctx context.Context, client *api.Client, _ []string) error {
			ln, err := web.Listen(host, port)
			if err != nil {
				return err
			}
			defer ln.Close()
			if _, err := client.GetStatus(ctx); err != nil {
				return err
			}
			return c.serveUI(ctx, ln)
		}),
	}
	cmd.Flags().StringVar(&host, "listen", "127.0.0.1", "loopback `address` to listen on")
	cmd.Flags().Uint16Var(&port, "port", 0, "`port` to listen on (default: a free one)")
	_ = cmd.RegisterFlagCompletionFunc("listen", cobra.FixedCompletions([]string{"127.0.0.1", "::1"}, cobra.ShellCompDirectiveNoFileComp)) // fails only if the flag is undefined
	return cmd
}

// serveUI serves the web view until ctx ends. It prints a link at the start, and another whenever the user asks.
func (c *cli) serveUI(ctx context.Context, ln net.Listener) error {
	again := make(chan os.Signal, 1)
	signal.Notify(again, syscall.SIGUSR1)
	defer signal.Stop(again)
	howToAsk := fmt.Sprintf("run kill -USR1 %d", os.Getpid())
	if in, ok := c.in.(*os.File); ok && term.IsTerminal(int(in.Fd())) {
		howToAsk = "press Enter or " + howToAsk
		signal.Ignore(syscall.SIGTTIN) // in a background job the read then fails, instead of stopping the process
		go func() {                    // a read of a terminal can't be cancelled, so this ends with the process
			for lines := bufio.NewScanner(in); lines.Scan(); {
				again <- syscall.SIGUSR1
			}
		}()
	}

	server := web.NewServer(c.socket)
	if c.credential != nil {
		server.UseRemote(c.credential.Dial)
	}
	printLink := func() {
		if link := server.NewLink(ln.Addr()); c.structured() {
			_ = ui.EncodeNext(c.out, c.output, link) // open sessions continue if nobody reads the links
		} else {
			fmt.Fprintf(c.out, "Open %s\n", link.URL)
		}
	}
	printLink()
	if !c.structured() {
		fmt.Fprintf(c.out, "The link works once, within %.0f minutes. For another, %s.\n", web.LinkLifetime.Minutes(), howToAsk)
		fmt.Fprintf(c.out, "From another machine, first run there: ssh -L %d:%s THIS-HOST\nPress Ctrl-C to stop.\n", ln.Addr().(*net.TCPAddr).Port, ln.Addr())
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(ctx, ln) }()
	for {
		select {
		case <-again:
			printLink()
		case err := <-served:
			return err
		}
	}
}
