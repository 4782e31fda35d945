package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/cmd/internal/ui"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

func newLabWAN(flags *labFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "wan [SITE-A SITE-B]",
		Short:   "Show or change the links between a lab's sites",
		Example: "  drover lab wan\n  drover lab wan ams fra",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 0 && len(args) != 2 {
				return errors.New("give two sites, or none to show all links")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return changeLink(cmd, flags, args, wan.Change{}, false)
		},
	}
	cmd.AddCommand(newLabWANSet(flags), newLabWANCut(flags, "cut", true), newLabWANCut(flags, "heal", false))
	return cmd
}

const (
	oneWayUsage = "only from SITE-A to SITE-B"
	wanUsage    = "link between sites, as `RATE/RTT[,KEY=VALUE...]` or a profile such as lte; see drover lab wan set"
)

func profilesHelp() string {
	var help strings.Builder
	for _, p := range wan.Profiles() {
		fmt.Fprintf(&help, "\n  %-18s %s", p.Name, p.Conditions)
	}
	return help.String()
}

func newLabWANSet(flags *labFlags) *cobra.Command {
	var oneWay bool
	var change wan.Change
	cmd := &cobra.Command{
		Use:   "set SITE-A SITE-B KEY=VALUE...",
		Short: "Set the delay, loss and rate of a link",
		Long: `Changes the link between two sites. Settings that you don't name stay as they are.

  delay=40ms         one-way delay; a round trip takes twice as long
  jitter=5ms         standard deviation of the delay (normal distribution, cut off at three deviations);
                     packets stay in order
  unordered=yes      let jitter reorder packets
  reorder=1%/10ms    share of packets that are held back, and for how long (default 10ms)
  loss=0.5%          share of packets that are dropped
  burst=2ms          drop them in bursts of this mean duration; 0 means one by one
  duplicate=0.1%     share of packets that arrive twice
  corrupt=0.1%       share of packets with a flipped bit
  rate=50mbit        or unlimited
  return-rate=5mbit  another rate from SITE-B to SITE-A
  queue=65536        queue size in bytes; 0 means one bandwidth-delay product, at least 65536
  mtu=1280           drop larger IP packets, without an ICMP message; 0 means no limit

The name of a profile, before any keys, replaces all settings:
` + profilesHelp(),
		Example: `  drover lab wan set ams fra delay=80ms jitter=5ms loss=0.5% rate=50mbit
  drover lab wan set ams fra satellite
  drover lab wan set ams fra reorder=1% --one-way     # only what ams sends to fra`,
		Args: argCount(3, unlimited),
		PreRunE: func(_ *cobra.Command, args []string) (err error) {
			change, err = wan.ParseChange(args[2:])
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return changeLink(cmd, flags, args[:2], change, oneWay)
		},
	}
	cmd.Flags().BoolVar(&oneWay, "one-way", false, oneWayUsage)
	return cmd
}

func newLabWANCut(flags *labFlags, verb string, cut bool) *cobra.Command {
	var oneWay bool
	short := "Drop all packets between two sites"
	if !cut {
		short = "Restore a link that was cut"
	}
	cmd := &cobra.Command{
		Use:     verb + " SITE-A SITE-B",
		Short:   short,
		Example: "  drover lab wan " + verb + " ams fra\n  drover lab wan " + verb + " ams fra --one-way",
		Args:    argCount(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return changeLink(cmd, flags, args, wan.Change{Cut: &cut}, oneWay)
		},
	}
	cmd.Flags().BoolVar(&oneWay, "one-way", false, oneWayUsage)
	return cmd
}

// changeLink applies change, unless it is empty, and prints the link between the two sites. Without sites it prints all links.
func changeLink(cmd *cobra.Command, flags *labFlags, sites []string, change wan.Change, oneWay bool) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), 10*time.Second)
	defer cancel()
	l, err := lab.Open(flags.name)
	if err != nil {
		return labFailure(err)
	}
	for _, name := range sites {
		if _, err := l.Site(name); err != nil {
			return err
		}
	}
	if len(sites) == 2 && sites[0] == sites[1] {
		return errors.New("a link needs two different sites")
	}
	if change != (wan.Change{}) {
		apply := l.WAN().Set
		if oneWay {
			apply = l.WAN().SetOneWay
		}
		if err := apply(ctx, sites[0], sites[1], change); err != nil {
			return err
		}
	}
	all, err := l.WAN().Links(ctx)
	if err != nil {
		return err
	}
	links := []lab.LinkStatus{}
	for _, link := range all {
		if len(sites) == 0 || link.From == sites[0] && link.To == sites[1] || link.From == sites[1] && link.To == sites[0] {
			links = append(links, lab.NewLinkStatus(link))
		}
	}
	if ui.Structured(outputOf(cmd)) {
		return ui.Encode(cmd.OutOrStdout(), outputOf(cmd), links)
	}
	return printLinks(cmd.OutOrStdout(), links)
}
