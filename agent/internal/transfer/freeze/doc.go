// Package freeze freezes, pauses and throttles pods.
package freeze
