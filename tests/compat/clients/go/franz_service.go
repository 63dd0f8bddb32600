// A service with franz-go. Its arguments are the cures that it applies (`services.py`).
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var ctx = context.Background()

func has(cure string) bool { return slices.Contains(os.Args, cure) }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func options() []kgo.Opt {
	acks, start := kgo.LeaderAck(), kgo.NewOffset().AtEnd()
	if has("acks") {
		acks = kgo.AllISRAcks()
	}
	if has("earliest") {
		start = kgo.NewOffset().AtStart()
	}
	all := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.RequiredAcks(acks), kgo.ConsumeStartOffset(start),
	}
	if !has("idempotence") {
		all = append(all, kgo.DisableIdempotentWrite())
	}
	if has("isolation") {
		all = append(all, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if has("commit") {
		return append(all, kgo.DisableAutoCommit())
	}
	return append(all, kgo.AutoCommitInterval(500*time.Millisecond))
}

func invoices(fetches kgo.Fetches) (results []*kgo.Record) {
	for _, record := range fetches.Records() {
		var order struct{ ID, Amount int }
		check(json.Unmarshal(record.Value, &order))
		value, _ := json.Marshal(map[string]int{"order": order.ID, "cents": order.Amount * 100})
		results = append(results, &kgo.Record{Topic: "invoices", Key: record.Key, Value: value})
	}
	return results
}

func inTransactions() {
	session, err := kgo.NewGroupTransactSession(append(options(), kgo.TransactionalID("billing"))...)
	check(err)
	for {
		results := invoices(session.PollFetches(ctx))
		check(session.Begin())
		check(session.ProduceSync(ctx, results...).FirstErr())
		_, err := session.End(ctx, kgo.TryCommit)
		check(err)
	}
}

func main() {
	if has("transaction") {
		inTransactions()
	}
	client, err := kgo.NewClient(options()...)
	check(err)
	for {
		results := invoices(client.PollFetches(ctx))
		if has("commit") {
			check(client.ProduceSync(ctx, results...).FirstErr())
			check(client.CommitUncommittedOffsets(ctx))
			continue
		}
		for _, result := range results {
			client.Produce(ctx, result, nil)
		}
	}
}
