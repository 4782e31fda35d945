package state

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnImportedVolumeIsNewAndWaitsForItsFiles(t *testing.T) {
	m := sharingMesh(t, mounting("db", false, "logs"))
	c := ImportVolume{Volume: "data", Node: "ams", Copy: "import-1"}
	require.Contains(t, m.View().Gate(c).Reason, "importing a volume needs feature level 13")
	m.t.level = LevelOperations
	refuses(t, m, ImportVolume{Volume: "logs", Node: "fra", Copy: "import-1"}, "volume logs exists already")
	refuses(t, m, ImportVolume{Volume: "../data", Node: "ams", Copy: "import-1"}, "name of the volume")
	refuses(t, m, ImportVolume{Volume: "data", Node: "ams", Copy: "../logs"}, "has not named its files")
	refuses(t, m, ImportVolume{Volume: "data", Node: "mars", Copy: "import-1"}, "no node")
	must(t, m, c)
	refuses(t, m, ImportVolume{Volume: "other", Node: "fra", Copy: "import-1"}, "has not named its files")
	m = reopened(t, m)
	refuses(t, m, writing("web"), "is being recovered on ams")
	must(t, m, ReportCopy{Name: c.Copy, Node: "ams", Gone: true, Became: "data"})
	must(t, m, writing("web"))
	requireHolder(t, m, "ams", "web")
}
