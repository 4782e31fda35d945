// Command journal writes the journal fixture into the directory that is its argument.
package main

import (
	"log"
	"os"

	"github.com/drover-mesh/drover/agent/migrate"
)

func main() {
	if err := migrate.WriteFixture(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}
