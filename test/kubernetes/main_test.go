//go:build kubernetes

package kubernetes

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/kubelab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
)

var (
	sitesFlag      = flag.Int("sites", 4, "number of sites; with 2, each cluster has one node and there is no plain host")
	containerdFlag = flag.String("containerd", "2", "version of containerd: 2 or 1.7")
	proxyModeFlag  = flag.String("proxy-mode", "nftables", "mode of kube-proxy: nftables or iptables")
	cniFlag        = flag.String("cni", "ptp", "pod network: ptp or flannel")
	oneNetworkFlag = flag.Bool("one-network", false, "give both clusters the same pod network")
	oneServerFlag  = flag.Bool("one-server", false, "give the mesh a single server")
)

// suite is set by TestMain.
var suite struct {
	lab   *kubelab.Lab
	image string // BusyBox and testapp, which is its entrypoint
}

func TestMain(m *testing.M) {
	flag.Parse()
	if err := runSuite(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runSuite(m *testing.M) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if name := os.Getenv("DROVER_KUBERNETES_LAB"); name != "" {
		if suite.lab, err = kubelab.Open(name); err != nil {
			return err
		}
	} else {
		name := testlab.Name("kube")
		before, snapshotErr := lab.Snapshot(name)
		if snapshotErr != nil {
			return snapshotErr
		}
		if suite.lab, err = startLab(ctx, name); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, removeLab(before)) }()
	}
	if suite.image, err = importTestImage(ctx, suite.lab); err != nil {
		return err
	}
	status := make(chan int, 1)
	go func() { status <- m.Run() }()
	select {
	case <-ctx.Done():
		return errors.New("interrupted")
	case code := <-status:
		if code != 0 {
			return errors.New("tests failed")
		}
		return nil
	}
}

func startLab(ctx context.Context, name string) (*kubelab.Lab, error) {
	drover, err := filepath.Abs("../../bin/drover")
	if err != nil {
		return nil, err
	}
	link, err := wan.ParseConditions("1gbit/4ms")
	if err != nil {
		return nil, err
	}
	start := time.Now()
	return kubelab.Up(ctx, kubelab.Options{
		Lab:        lab.Options{Name: name, Sites: *sitesFlag, Conditions: link, Executable: drover, Drills: true},
		Containerd: *containerdFlag, ProxyMode: *proxyModeFlag, CNI: *cniFlag, OneNetwork: *oneNetworkFlag, OneServer: *oneServerFlag,
	}, func(line string) { fmt.Printf("%5.1fs %s\n", time.Since(start).Seconds(), line) })
}

func removeLab(before lab.State) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := suite.lab.Down(ctx); err != nil {
		return err
	}
	leaks, err := before.Leaks(ctx)
	if len(leaks) > 0 {
		return fmt.Errorf("the lab left something behind: %v", leaks)
	}
	return err
}

// importTestImage tags the image with its checksum, so that a lab that stays up never runs an outdated one.
func importTestImage(ctx context.Context, l *kubelab.Lab) (string, error) {
	dir, err := os.MkdirTemp("", "drover-testapp")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	build := exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-o", dir, "../testapp/testapp")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building testapp: %w: %s", err, out)
	}
	program, err := kubelab.ProgramLayer("testapp", filepath.Join(dir, "testapp"))
	if err != nil {
		return "", err
	}
	name := fmt.Sprintf("localhost/testapp:%.6x", sha256.Sum256(program))
	nodes := l.Nodes()
	if have, err := l.On(ctx, nodes[len(nodes)-1], "ctr", "--namespace=k8s.io", "images", "list", "--quiet"); err != nil || strings.Contains(have, name) {
		return name, err
	}
	busybox, err := l.BusyboxLayer(ctx)
	if err != nil {
		return "", err
	}
	archive, err := kubelab.Archive(kubelab.Image{Name: name, Layers: [][]byte{busybox, program}, Entrypoint: []string{"testapp"}})
	if err != nil {
		return "", err
	}
	return name, l.Import(ctx, archive)
}
