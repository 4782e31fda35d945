package route

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// filterByDevice moves the host-wide reverse path filter setting to the individual devices, and turns it off on drover's own.
// The host stays as well protected as before, and pod traffic is not dropped. This is needed because the kernel uses the larger
// of the two settings (include/linux/inetdevice.h, IN_DEV_RPFILTER). Even the loose filter, Ubuntu's default, drops packets
// that arrive on a device without an address (net/ipv4/fib_frontend.c, __fib_validate_source), and drover's devices have none.
func filterByDevice() error {
	filter := func(device string) sysctl { return sysctl{path: "ipv4/conf/" + device + "/rp_filter"} }
	all := filter("all")
	strictness, _ := strconv.Atoi(setting(all.path))
	if strictness == 0 {
		return nil
	}
	devices, err := os.ReadDir(filepath.Join(settings, "ipv4/conf"))
	if err != nil {
		return fmt.Errorf("listing the devices that have a reverse path filter: %w", err)
	}
	for _, d := range devices {
		f := filter(d.Name())
		own, err := strconv.Atoi(setting(f.path))
		switch {
		case err != nil || d.Name() == "all": // err: the device has just gone
			continue
		case d.Name() == Device || strings.HasPrefix(d.Name(), vethPrefix) || strings.HasPrefix(d.Name(), tunnelPrefix):
			f.value = "0"
		default:
			f.value = strconv.Itoa(max(own, strictness))
		}
		if err := f.write(); err != nil && setting(f.path) != "" {
			return err
		}
	}
	all.value = "0"
	return all.write()
}
