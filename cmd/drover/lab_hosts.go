package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/drover-mesh/drover/internal/units"
	"github.com/drover-mesh/drover/test/lab"
)

// labHosts holds the flags that make the sites of a lab differ.
type labHosts struct {
	clocks, masks, disks, nats []string
}

// "--clock spread" sets each site's clock ahead of the previous site's by clockSpread.
const (
	spreadClocks = "spread"
	clockSpread  = 100_000 * time.Second
)

func (h *labHosts) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringSliceVar(&h.clocks, "clock", nil, "monotonic and boot clock offsets, as `SITE=OFFSET,...`, "+
		"or \"spread\" for 100,000 s between sites")
	cmd.Flags().StringArrayVar(&h.masks, "cpu-mask", nil, "CPU features to hide from a site, as `SITE=FLAG,...`; repeatable")
	cmd.Flags().StringSliceVar(&h.disks, "disk", nil, "sizes of the state directories, as `SITE=SIZE,...`")
	cmd.Flags().StringSliceVar(&h.nats, "nat", nil, "routers to put sites behind, as `SITE=KIND,...`: "+strings.Join(lab.NATKinds(), ", ")+", or the site whose router to share")
}

// parse returns the settings of each site.
func (h *labHosts) parse(sites int) (map[string]lab.Host, error) {
	hosts := map[string]lab.Host{}
	if slices.Equal(h.clocks, []string{spreadClocks}) {
		for i, name := range lab.SiteNames(sites) {
			hosts[name] = lab.Host{Clock: time.Duration(i) * clockSpread}
		}
	} else if err := setPerSite(hosts, h.clocks, func(host *lab.Host, value string) (err error) {
		host.Clock, err = time.ParseDuration(value)
		return err
	}); err != nil {
		return nil, fmt.Errorf("--clock %w: want SITE=OFFSET, for example ams=+100000s, or spread alone", err)
	}
	if err := setPerSite(hosts, h.masks, func(host *lab.Host, value string) error {
		host.CPUMask = strings.Split(value, ",")
		return nil
	}); err != nil {
		return nil, fmt.Errorf("--cpu-mask %w: want SITE=FLAG,..., for example fra=avx2,bmi2", err)
	}
	if err := setPerSite(hosts, h.disks, func(host *lab.Host, value string) (err error) {
		host.Disk, err = units.ParseSize(value)
		return err
	}); err != nil {
		return nil, fmt.Errorf("--disk %w: want SITE=SIZE, for example fra=512mb", err)
	}
	if err := setPerSite(hosts, h.nats, func(host *lab.Host, value string) error {
		host.NAT = value
		return nil
	}); err != nil {
		return nil, fmt.Errorf("--nat %w: want SITE=KIND, for example fra=home", err)
	}
	return hosts, nil
}

// setPerSite applies each SITE=VALUE in texts with set. The error is the first invalid text, quoted.
func setPerSite(hosts map[string]lab.Host, texts []string, set func(host *lab.Host, value string) error) error {
	for _, text := range texts {
		site, value, ok := strings.Cut(text, "=")
		host := hosts[site]
		if !ok || site == "" || value == "" || set(&host, value) != nil {
			return fmt.Errorf("%q", text)
		}
		hosts[site] = host
	}
	return nil
}
