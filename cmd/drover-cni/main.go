// Command drover-cni is a chained CNI plugin, and the last of its chain. It touches no device.
//
// For a pod that is being migrated to this node, it puts the pod's own address into the result, so that the kubelet reports that
// one. It fails for any other pod that was given the address of a pod that has moved, so that the kubelet tries again and IPAM picks
// the next. In all other cases, and whenever drover's files are missing or damaged, it passes the result on as it is.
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
	out, failed := run(shim.Dir, os.Getenv("CNI_COMMAND"), os.Getenv("CNI_ARGS"), os.Stdin)
	if failed != nil {
		out, _ = json.Marshal(failed) // it has only strings and a number
	}
	if _, err := os.Stdout.Write(out); err != nil || failed != nil {
		os.Exit(1)
	}
}

// run returns the output of a command.
func run(store shim.Store, command, args string, stdin io.Reader) ([]byte, *failure) {
	switch command {
	case "VERSION":
		return []byte(`{"cniVersion":"1.1.0","supportedVersions":["0.3.0","0.3.1","0.4.0","1.0.0","1.1.0"]}`), nil
	case "ADD":
	case "":
		return nil, &failure{Version: "1.1.0", Code: codeInvalidConfig, Message: "drover-cni is a CNI plugin, which the container runtime runs"}
	default: // it has set up nothing that needs to be checked or removed
		return nil, nil
	}
	var config struct {
		Version string          `json:"cniVersion"`
		Result  json.RawMessage `json:"prevResult"`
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

	pod := parseArgs(args)
	if arriving, ok := store.Expected(pod["K8S_POD_NAMESPACE"], pod["K8S_POD_NAME"], pod["K8S_POD_UID"]); ok {
		out, err := withAddress(result, ips, arriving.Addr)
		if err != nil {
			return nil, &failure{config.Version, codeInvalidConfig, "drover-cni: " + err.Error()}
		}
		return out, nil
	}
	inUse, _ := store.AddressesInUse()
	for _, ip := range ips {
		if addr := address(ip); addr.IsValid() && slices.Contains(inUse, addr) {
			return nil, &failure{config.Version, codeTryAgainLater, fmt.Sprintf("drover-cni: a migrated pod still has the address %s; the next attempt gets another", addr)}
		}
	}
	return config.Result, nil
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
