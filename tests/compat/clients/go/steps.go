// What the Go programs share: the lines they print. `tests/compat/clients/__init__.py` describes them.

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	// Of the first record; each later one is a second younger.
	firstTimestamp = int64(1_700_000_000_000)
	patience       = 60 * time.Second
)

var (
	brokers = strings.Split(os.Args[1], ",")
	prefix  = os.Args[2]
	topic   = prefix + ".records"
	group   = prefix + ".group"
	// The group whose offsets are committed in transactions.
	processing = prefix + ".processing"
	input      = bufio.NewScanner(os.Stdin)
	ctx, _     = context.WithTimeout(context.Background(), 3*patience)
)

// say prints the result of a step: the error if there is one, else the value.
func say(step string, value any, err error) {
	if err != nil {
		value = "error " + describe(err)
	}
	line, _ := json.Marshal(map[string]any{"step": step, "result": value})
	fmt.Println(string(line))
}

// ask has something done to the leader of partition 0 ("move" or "kill"), and returns once it is.
func ask(what string) {
	line, _ := json.Marshal(map[string]any{what: topic, "partition": 0})
	fmt.Println(string(line))
	input.Scan()
}

// Names without the prefix of this program, of those that have it.
func ours(names []string) []string {
	found := []string{}
	for _, name := range names {
		if rest, isOurs := strings.CutPrefix(name, prefix+"."); isOurs {
			found = append(found, rest)
		}
	}
	return found
}

// One record in one line.
func record(offset int64, key, value []byte, header, headerValue string, at time.Time) string {
	return fmt.Sprintf("%d %s %s %s=%s %d", offset, key, value, header, headerValue, at.UnixMilli())
}

func timestamp(number int) time.Time {
	return time.UnixMilli(firstTimestamp + int64(number)*1000)
}

// must ends a program that cannot go on.
func must(err error) {
	if err != nil {
		say("stopped", nil, err)
		os.Exit(1)
	}
}
