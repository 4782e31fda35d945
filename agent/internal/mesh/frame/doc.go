// Package frame defines the frames of the protocol between agents, which stored file generations use too.
package frame
