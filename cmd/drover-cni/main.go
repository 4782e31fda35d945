// Command drover-cni is a chained CNI plugin, and the last of its chain.
//
// For a pod that is being migrated to this node, it puts the pod's own address into the result, so that the kubelet reports that
// one. It fails for any other pod that was given the address of a pod that has moved, so that the kubelet tries again and IPAM picks
// the next. In a cluster with a network for movable pods, it gives those their address from it. In all other cases, and whenever
// drover's files are missing or damaged, it passes the result on as it is.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/drover-mesh/drover/internal/kube/shim"
	"github.com/drover-mesh/drover/internal/netmap"
)

// maxConfig limits the size of the network configuration.
const maxConfig = 4 << 20

// The error codes of the CNI specification.
const (
	codeUndecodable   = 6
	codeInvalidConfig = 7
	codeTryAgainLater = 11
)

// failure is the error that a plugin prints.
type failure struct {
	Version string `json:"cniVersion"`
	Code    int    `json:"code"`
	Message string `json:"msg"`
}

// object is a JSON object whose other fields are passed on unchanged.
type object map[string]json.RawMessage

func main() {
	box := sandbox{os.Getenv("CNI_NETNS"), os.Getenv("CNI_IFNAME")}
	out, failed := run(shim.Dir, os.Getenv("CNI_COMMAND"), os.Getenv("CNI_ARGS"), box, os.Stdin)
	if failed != nil {
		out, _ = json.Marshal(failed) // it has only strings and a number
	}
	if _, err := os.Stdout.Write(out); err != nil || failed != nil {
		os.Exit(1)
	}
}

// run returns the output of a command.
func run(store shim.Store, command, args string, box sandbox, stdin io.Reader) ([]byte, *failure) {
	switch command {
	case "VERSION":
		return []byte(`{"cniVersion":"1.1.0","supportedVersions":["0.3.0","0.3.1","0.4.0","1.0.0","1.1.0"]}`), nil
	case "ADD":
	case "":
		return nil, &failure{Version: "1.1.0", Code: codeInvalidConfig, Message: "drover-cni is a CNI plugin, which the container runtime runs"}
	case "DEL":
		_ = box.restore() // the sandbox may be gone, and must end in any case
		return nil, nil
	default:
		return nil, nil
	}
	var config struct {
		Version string          `json:"cniVersion"`
		Result  json.RawMessage `json:"prevResult"`
		Movable bool            `json:"movable"` // the pod has the RuntimeClass
		Runtime struct {
			Ports []json.RawMessage `json:"portMappings"`
		} `json:"runtimeConfig"`
	}
	if err := json.NewDecoder(io.LimitReader(stdin, maxConfig)).Decode(&config); err != nil {
		return nil, &failure{Version: "1.1.0", Code: codeUndecodable, Message: "drover-cni: reading the network configuration: " + err.Error()}
	}
	var result object
	if json.Unmarshal(config.Result, &result) != nil || result == nil {
		return nil, &failure{config.Version, codeInvalidConfig, "drover-cni has no result to pass on: list it after the cluster's own plugins"}
	}
	var ips []object
	_ = json.Unmarshal(result["ips"], &ips) // a result may have none

	// A pod with a hostPort or with two addresses can't move, so it keeps the CNI's address.
	movable := config.Movable && len(config.Runtime.Ports) == 0 && len(ips) == 1
	out := config.Result
	addr, err := assign(store, parseArgs(args), box, ips, movable)
	if err == nil && addr.IsValid() {
		out, err = withAddress(result, ips, addr)
	}
	switch {
	case errors.Is(err, errInUse):
		return nil, &failure{config.Version, codeTryAgainLater, "drover-cni: " + err.Error()}
	case err != nil:
		return nil, &failure{config.Version, codeInvalidConfig, "drover-cni: " + err.Error()}
	}
	return out, nil
}

var errInUse = errors.New("a migrated pod still has the address")

// assign returns the address that a pod has in place of the CNI's, or the zero Addr if it keeps that.
func assign(store shim.Store, pod map[string]string, box sandbox, ips []object, movable bool) (addr netip.Addr, err error) {
	network := store.Network()
	var given, mapped netip.Addr
	if i := slices.IndexFunc(ips, func(ip object) bool { return network.Fixed.Contains(address(ip)) }); i >= 0 {
		given = address(ips[i])
		mapped = netmap.Addr(given, network.Movable)
	}
	if arriving, ok := store.Expected(pod["K8S_POD_NAMESPACE"], pod["K8S_POD_NAME"], pod["K8S_POD_UID"]); ok {
		if given.IsValid() {
			err = box.vacate(given)
		}
		return arriving.Addr, err
	}
	wanted := []netip.Addr{mapped} // other clusters know even a fixed pod by this one
	for _, ip := range ips {
		wanted = append(wanted, address(ip))
	}
	inUse, _ := store.AddressesInUse()
	for _, a := range wanted {
		if a.IsValid() && slices.Contains(inUse, a) {
			return addr, fmt.Errorf("%w %s; the next attempt gets another", errInUse, a)
		}
	}
	if !movable || !given.IsValid() {
		return addr, nil
	}
	if err := errors.Join(routeLike(given, network), box.replace(given, mapped)); err != nil {
		return addr, fmt.Errorf("giving the pod the address %s from cluster.movableCIDR: %w", mapped, err)
	}
	return mapped, nil
}

// parseArgs reads CNI_ARGS, which is NAME=VALUE;...
func parseArgs(args string) map[string]string {
	all := map[string]string{}
	for pair := range strings.SplitSeq(args, ";") {
		name, value, _ := strings.Cut(pair, "=")
		all[name] = value
	}
	return all
}

// address returns the address in an entry of a result's ips, or the zero Addr.
func address(ip object) netip.Addr {
	var prefix netip.Prefix
	_ = json.Unmarshal(ip["address"], &prefix)
	return prefix.Addr()
}

// withAddress returns the result with addr in place of its first IPv4 address, and with no other: the pod has only that one.
func withAddress(result object, ips []object, addr netip.Addr) ([]byte, error) {
	i := slices.IndexFunc(ips, func(ip object) bool { return address(ip).Is4() })
	if i < 0 {
		return nil, errors.New("the cluster's network has given the pod no IPv4 address, which a migration needs")
	}
	ip := ips[i]
	delete(ip, "gateway")
	ip["address"] = []byte(strconv.Quote(netip.PrefixFrom(addr, addr.BitLen()).String()))
	list, err := json.Marshal([]object{ip})
	if err != nil {
		return nil, err
	}
	result["ips"] = list
	return json.Marshal(result)
}
