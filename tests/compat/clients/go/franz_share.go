// A member of a share group with franz-go: see `tests/compat/clients/test_share.py`.

package main

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func describe(err error) string {
	return err.Error()
}

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { must(results.Error()) }),
	)
	must(err)
	for {
		finished := map[string]int32{}
		for _, record := range client.PollFetches(ctx).Records() {
			value, count := string(record.Value), record.DeliveryCount()
			switch {
			case strings.HasPrefix(value, "release") && count == 1:
				record.Ack(kgo.AckRelease)
				continue
			case strings.HasPrefix(value, "reject"):
				record.Ack(kgo.AckReject)
			default:
				record.Ack(kgo.AckAccept)
			}
			finished[value] = count
		}
		must(client.FlushAcks(ctx))
		must(ctx.Err())
		for value, count := range finished {
			say(value, count, nil)
		}
	}
}
