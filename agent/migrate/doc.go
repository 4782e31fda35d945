// Package migrate moves a running pod from one node to another. At most one copy of the pod ever runs, and nothing that
// it acknowledged is lost.
//
// The pipeline is a table of steps (pipeline.go). The source node drives it (departure.go), and the target node serves
// it (arrival.go). One record in the mesh's committed state decides what each may do: the source resumes the pod only
// after its Abort was committed and won, and the target only after its Activate was. Every other failure, including a
// crash of either agent, is resolved by consulting that record.
//
// Package decide chooses the next action at each end, and that end's driver (driver.go) carries it out.
//
// Apart from its journal, the package does no I/O. It reaches hosts, peers and the committed state through the
// interfaces in ports.go.
package migrate
