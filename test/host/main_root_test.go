//go:build root

package host

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/drover-mesh/drover/test/internal/testlab"
	"github.com/drover-mesh/drover/test/lab"
	"github.com/drover-mesh/drover/test/wan"
	"github.com/drover-mesh/drover/test/workload"
)

var podCIDR6 = netip.MustParsePrefix("fd00:10:88::/64")

// What all tests use. Of the meshes, each of three sites, a test takes one, and leaves it as it was.
var (
	executable string            // drover, of this tree
	images     map[string]string // tar files, by the names of the images
	meshes     chan *mesh
)

// TestMain builds drover, and after the tests looks for anything that is left of their labs.
func TestMain(m *testing.M) {
	code, err := runAll(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "test/host:", err)
		code = 1
	}
	os.Exit(code)
}

func runAll(m *testing.M) (code int, err error) {
	if os.Geteuid() != 0 {
		return 1, errors.New("needs root: run make test")
	}
	logging.Disable() // a client that may not connect again says so all the time
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "drover-host-")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	if err := prepare(ctx, dir); err != nil {
		return 1, err
	}
	labs := append([]string{
		demoName, tourName, joinName, backupName, rotateName, tunnelName, egressName, strictName, rolesName, routedName, bgpName, tracedName, faultsName,
		benchName, alarmName, lossyName, followName, shotName, shortName, longName, initName, rebootName, emptyName, powerName, absentName, localName,
		leftName, readerName, updateName, offlineName, aloneName, quotaName, standbyName, sqliteName, exampleName, archiveName, fullName, httpsName,
		natPairsName, natTroubleName, natShownName, natBootName, natRefusedName, natJoinName, natFirstName, natRestoreName, natShareName, natLaterName,
		natOwnName, natDrillName, natNarrowName, natSilentName, farName, farStrictName, earlyLostName, lostTargetName, slowDiskName, firewalldName, vpnName,
		cronName, secondDayName, formsName, portsName,
	}, meshNames...)
	before, err := lab.Snapshot(labs...)
	if err != nil {
		return 1, err
	}
	meshes = make(chan *mesh, len(meshNames))
	for _, name := range meshNames {
		meshes <- newMesh(name)
	}
	code = m.Run()
	for range meshNames {
		m := <-meshes
		if code != 0 {
			m.keepLogs()
		}
		err = errors.Join(err, m.end())
	}
	leaks, leakErr := before.Leaks(context.WithoutCancel(ctx))
	if len(leaks) > 0 {
		leakErr = errors.Join(leakErr, fmt.Errorf("left behind after the labs were taken down: %v", leaks))
	}
	return code, errors.Join(err, leakErr)
}

// prepare builds drover in a directory, and the images that most tests need.
func prepare(ctx context.Context, dir string) error {
	executable = filepath.Join(dir, "drover")
	build := exec.CommandContext(ctx, "go", "build", "-o", executable, "../../cmd/drover")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("building drover: %w: %s", err, out)
	}
	images = map[string]string{}
	for name, packages := range map[string][]string{"redis": {"redis-server"}, "nginx": append(workload.NginxPackages(), "perl-base")} {
		path, err := workload.Image(ctx, func(line string) { fmt.Println(line) }, packages...)
		if err != nil {
			return err
		}
		images[name] = path
	}
	return nil
}

// The names of the labs of these tests. Three tests run at a time, each on a mesh of its own: they mostly wait.
var (
	meshNames   = []string{testlab.Name("1"), testlab.Name("2"), testlab.Name("3")}
	egressName  = testlab.Name("egress")
	strictName  = testlab.Name("strict")
	localName   = testlab.Name("local")
	lossyName   = testlab.Name("lossy")
	alarmName   = testlab.Name("alarm")
	rolesName   = testlab.Name("roles")
	benchName   = testlab.Name("bench")
	demoName    = testlab.Name("demo")
	tourName    = testlab.Name("tour")
	exampleName = testlab.Name("visit")
	joinName    = testlab.Name("join")
	backupName  = testlab.Name("backup")
	rotateName  = testlab.Name("rotate")
	tunnelName  = testlab.Name("tunnel")
	routedName  = testlab.Name("routed")
	bgpName     = testlab.Name("bgp")
	tracedName  = testlab.Name("traced")
	faultsName  = testlab.Name("faults")
	followName  = testlab.Name("follow")
	shortName   = testlab.Name("short")
	longName    = testlab.Name("long")
	shotName    = testlab.Name("shot")
	initName    = testlab.Name("init")
	powerName   = testlab.Name("power")
	absentName  = testlab.Name("absent")
	leftName    = testlab.Name("left")
	readerName  = testlab.Name("reader")
	updateName  = testlab.Name("update")
	offlineName = testlab.Name("offline")
	aloneName   = testlab.Name("alone")
	emptyName   = testlab.Name("empty")
	quotaName   = testlab.Name("quota")
	standbyName = testlab.Name("standby")
	sqliteName  = testlab.Name("sqlite")
	archiveName = testlab.Name("tar")
	fullName    = testlab.Name("full")
	httpsName   = testlab.Name("https")
	rebootName  = testlab.Name("reboot")

	natPairsName   = testlab.Name("pairs")
	natTroubleName = testlab.Name("router")
	natShownName   = testlab.Name("relay")
	natBootName    = testlab.Name("natup")
	natRefusedName = testlab.Name("deny")
	natJoinName    = testlab.Name("natin")
	natFirstName   = testlab.Name("first")
	firewalldName  = testlab.Name("fwd")
	natRestoreName = testlab.Name("natold")
	natShareName   = testlab.Name("share")
	natLaterName   = testlab.Name("later")
	natOwnName     = testlab.Name("natown")
	natDrillName   = testlab.Name("natcut")
	natNarrowName  = testlab.Name("narrow")
	natSilentName  = testlab.Name("silent")
	farName        = testlab.Name("far")
	farStrictName  = testlab.Name("farst")
	earlyLostName  = testlab.Name("early")
	slowDiskName   = testlab.Name("slow")
	lostTargetName = testlab.Name("losttgt")
	cronName       = testlab.Name("cron")
	secondDayName  = testlab.Name("day2")
	portsName      = testlab.Name("ports")
	formsName      = testlab.Name("forms")
	vpnName        = testlab.Name("vpn")
)

// normal is the network between the sites, as in the demonstration.
var normal = wan.Conditions{Rate: 200e6, Delay: 25 * time.Millisecond}
