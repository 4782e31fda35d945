package main

// firstMoves are the mesh tests of make test. They need no browser and no Prometheus.
var firstMoves = []string{
	"TestCancelledMoveIsUndone",
	"TestDownloadSurvivesTheMoveOfItsServer",
	"TestNamedVolumeMovesWithItsPod",
	"TestRedisGoesRoundTheSites",
	"TestSQLiteKeepsWritingOverThreeMoves",
}

// atMostOneCopy are the mesh tests which show that a pod never runs twice. Every sample has them.
var atMostOneCopy = []string{
	"TestANodeWorksWithoutTheMeshAfterAReboot",
	"TestAShortCutFailsNothingOver",
	"TestASleepingPodOutlivesItsAgentAndItsHost",
	"TestFenceNeedsNoAgent",
	"TestFrozenCopyIsRevivedWhenTheTargetIsLost",
	"TestMeshIsRestoredAfterAllServersAreLost",
	"TestPodGoesOnFromItsStandby",
	"TestPodOfAHostThatIsCutOffRunsInOnePlace",
	"TestPodOfALostHostBeginsAnewElsewhere",
	"TestProtectedPodMovesAndOutlivesItsFence",
	"TestStruckAtFinal",
	"TestTargetKilledAfterActivateBeforeTheRestore",
	"TestTargetKilledWhileTheRestoredPodWaits",
	"TestTwoMovesAtOnce",
}

// broadMeshTests each cross many features. Every sample has them.
var broadMeshTests = []string{
	"TestExampleServesEveryRequestWhileItsTiersMove",
	"TestGroupMovesAndRollsBackAsOne",
	"TestPodsOutliveTheirAgent",
	"TestShortConnectionsSurviveMoves",
	"TestStolenNodeIsConfined",
	"TestWorkloadsRunMoveAndUpdate",
}

// broadKubernetesTests are in every sample too. The first two show that a pod never runs twice.
var broadKubernetesTests = []string{
	"TestPodOfAnUnknownMoveNeverStarts",
	"TestRiskiestFaults",
	"TestSample",
}

// slowKubernetesTests take minutes each, and are in no sample.
var slowKubernetesTests = []string{
	"TestBenchKubernetes",
	"TestFaults",
	"TestMoveOutlastsTheRuntimeTimeout",
	"TestTutorial",
}

// inStrictMeshes run a second time where plain nodes own the pods.
var inStrictMeshes = []string{
	"TestAPodWakesWhereThereIsMemory",
	"TestASleepingPodMovesWithoutWaking",
	"TestPodsThatShareAClaimMoveTogether",
	"TestCancelledMoveIsUndone",
	"TestDrainTakesStoppedPodsAndVolumes",
	"TestFrozenCopyIsRevivedWhenTheTargetIsLost",
	"TestGroupMovesAndRollsBackAsOne",
	"TestNamedVolumeMovesWithItsPod",
	"TestPodGoesOnFromItsStandby",
	"TestPodMovesToItsStandby",
	"TestPodOfALostHostBeginsAnewElsewhere",
	"TestRedisGoesRoundTheSites",
	"TestRedisRunsBeforeItsMemoryHasCrossed",
	"TestSiteDrain",
	"TestStolenNodeIsConfined",
}

// onLegacyClusters run a second time with containerd 1.7, kube-proxy's iptables mode and Flannel.
var onLegacyClusters = []string{
	"TestConnectionsLiveOn",
	"TestConnectionsOutliveARollback",
	"TestMovedPodIsAnOrdinaryPod",
	"TestMovedPodOutlivesKubeletAndContainerd",
	"TestSample",
	"TestServiceOfTheOldClusterFollowsThePod",
	"TestUninstallAndJoinAgain",
}
