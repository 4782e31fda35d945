package install

// A task is a command of drover-node that runs once on a node, in a pod like the DaemonSet's. It prints its result as a line of JSON.
const (
	// TaskCheck checks the node. Its result is a doctor.Report.
	TaskCheck = "check"
	// TaskSurvey asks the node's agent what depends on the cluster. Its result is a [Survey].
	TaskSurvey = "survey"
	// TaskLeave removes all of the cluster's nodes from the mesh. Its result is [Notes].
	TaskLeave = "leave"
	// TaskRemove removes drover from the node, whose agent has stopped. Its result is [Notes].
	TaskRemove = "remove"
)

// The commands of drover-node that test the network, in ordinary pods.
const (
	// Serve answers each connection to ServePort with the pod's host name.
	Serve     = "serve"
	ServePort = 8080
	// Dial, with an address and a host name, succeeds if the former answers with the latter.
	Dial = "dial"
	// Follow, with the address of a server's FollowPort, keeps asking it on one connection until that has answered a Dial. It prints
	// a line once it has an answer, and at the end one with the longest wait for an answer.
	Follow     = "follow"
	FollowPort = 8081
)

// ClusterLabel is the label of a node in the mesh that names its cluster.
const ClusterLabel = "kubernetes-cluster"

// Survey says what depends on a cluster's part in the mesh.
type Survey struct {
	// Away are the pods that started in the cluster and now run in another, as "NAME on NODE".
	Away []string `json:"away"`
	// Moves are the open moves that a node of the cluster takes part in.
	Moves []string `json:"moves"`
	// Stranded are the other nodes of the mesh, if they would lose their quorum without the cluster's servers.
	Stranded []string `json:"stranded"`
}

// Notes say what an uninstall has left behind, and why.
type Notes struct {
	Notes []string `json:"notes"`
}
