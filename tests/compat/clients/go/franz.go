// The steps with franz-go: kgo for records, kadm for administration.

package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func describe(err error) string {
	var code *kerr.Error
	if errors.As(err, &code) {
		return fmt.Sprint(code.Code)
	}
	return err.Error()
}

func open(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers...))...)
	must(err)
	return client
}

func produce(client *kgo.Client, name string, number int) (any, error) {
	result := client.ProduceSync(ctx, &kgo.Record{
		Topic:     topic,
		Partition: 0,
		Key:       []byte("key"),
		Value:     []byte(name),
		Headers:   []kgo.RecordHeader{{Key: "codec", Value: []byte(name)}},
		Timestamp: timestamp(number),
	})
	return result[0].Record.Offset, result.FirstErr()
}

func text(read *kgo.Record) string {
	header := read.Headers[0]
	return record(read.Offset, read.Key, read.Value, header.Key, string(header.Value), read.Timestamp)
}

// poll returns the next `wanted` records.
func poll(client *kgo.Client, wanted int) ([]*kgo.Record, error) {
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	found := []*kgo.Record{}
	for len(found) < wanted {
		fetches := client.PollFetches(waiting)
		found = append(found, fetches.Records()...)
		if err := fetches.Err(); err != nil {
			return found, err
		}
	}
	return found, nil
}

// from reads partition 0 from this offset on.
func from(offset int64, options ...kgo.Opt) *kgo.Client {
	at := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}
	return open(append(options, kgo.ConsumePartitions(at))...)
}

func next(client *kgo.Client) (any, error) {
	found, err := poll(client, 1)
	if err != nil {
		return nil, err
	}
	return found[0].Offset, nil
}

// inPartition1 is what a transaction writes.
func inPartition1(value string) *kgo.Record {
	return &kgo.Record{Topic: topic, Partition: 1, Value: []byte(value)}
}

func transactions(admin *kadm.Client) {
	writer := []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.TransactionalID(prefix), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	committed := kgo.FetchIsolationLevel(kgo.ReadCommitted())
	zombie, err := kgo.NewGroupTransactSession(append(writer, committed, kgo.ConsumerGroup(processing), kgo.ConsumeTopics(topic))...)
	must(err)
	for read := 0; read < 5; {
		read += len(zombie.PollFetches(ctx).Records())
	}
	write := func(value string, ending kgo.TransactionEndTry) error {
		must(zombie.Begin())
		must(zombie.ProduceSync(ctx, inPartition1(value)).FirstErr())
		_, err := zombie.End(ctx, ending)
		return err
	}
	must(write("committed", kgo.TryCommit))
	must(write("aborted", kgo.TryAbort))
	must(zombie.Begin())
	must(zombie.ProduceSync(ctx, inPartition1("of a zombie")).FirstErr())
	successor := open(writer...)
	must(successor.BeginTransaction())
	must(successor.ProduceSync(ctx, inPartition1("of its successor")).FirstErr())
	_, err = zombie.End(ctx, kgo.TryCommit)
	say("commit of a zombie", "ok", err)
	must(successor.EndTransaction(ctx, kgo.TryCommit))
	reader := open(committed, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {1: kgo.NewOffset().AtStart()}}))
	records, err := poll(reader, 2)
	must(err)
	say("read committed", []string{string(records[0].Value), string(records[1].Value)}, nil)
	offsets, err := admin.FetchOffsets(ctx, processing)
	must(err)
	offset, _ := offsets.Lookup(topic, 0)
	say("committed in a transaction", offset.At, offset.Err)
	reader.Close()
	successor.Close()
	zombie.Close()
}

func main() {
	client := open()
	admin := kadm.NewClient(client)
	unlimited, week, bad := "-1", "604800000", "1"

	_, err := admin.CreateTopic(ctx, 2, 3, map[string]*string{"retention.ms": &unlimited}, topic)
	say("create topic", "ok", err)
	_, err = admin.CreateTopic(ctx, 2, 3, nil, topic)
	say("create it again", "ok", err)
	refused, err := admin.CreateTopic(ctx, 2, 3, map[string]*string{"bad": &bad}, topic+".bad")
	say("create with a bad setting", "ok", err)
	say("its message", refused.ErrMessage, nil)
	altered, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "delete.retention.ms", Value: &week}}, topic)
	must(err)
	say("alter setting", "ok", altered[0].Err)
	codecs := []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
	for number, name := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		producer := open(kgo.ProducerBatchCompression(codecs[number]), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		offset, err := produce(producer, name, number)
		say("produce "+name, offset, err)
		producer.Close()
	}

	member := open(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	records, err := poll(member, len(codecs))
	must(err)
	texts := []string{}
	for _, each := range records {
		texts = append(texts, text(each))
	}
	say("read in a group", texts, nil)
	say("commit", "ok", member.CommitRecords(ctx, records...))
	topics, err := admin.ListTopics(ctx)
	say("list topics", ours(topics.Names()), err)
	replicas := map[int32]int{}
	for _, partition := range topics[topic].Partitions {
		replicas[partition.Partition] = len(partition.Replicas)
	}
	say("describe topic", replicas, nil)
	settings, err := admin.DescribeTopicConfigs(ctx, topic)
	must(err)
	for _, setting := range settings[0].Configs {
		if setting.Key == "delete.retention.ms" {
			say("describe setting", setting.MaybeValue(), settings[0].Err)
		}
	}
	listed, err := admin.ListGroups(ctx)
	say("list groups", ours(listed.Groups()), err)
	groups, err := admin.DescribeGroups(ctx, group)
	must(err)
	say("describe group", fmt.Sprintf("%s, %d member", groups[group].State, len(groups[group].Members)), groups[group].Err)
	committed, err := admin.FetchOffsets(ctx, group)
	must(err)
	offset, _ := committed.Lookup(topic, 0)
	say("committed", offset.At, offset.Err)

	beyond := from(1000, kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	read, err := next(beyond)
	say("seek to 1000", read, err)
	beyond.Close()
	reader := from(int64(len(codecs) - 1))
	read, err = next(reader)
	say("seek to the last", read, err)
	oldest, err := admin.ListStartOffsets(ctx, topic)
	must(err)
	newest, err := admin.ListEndOffsets(ctx, topic)
	must(err)
	byTime, err := admin.ListOffsetsAfterMilli(ctx, firstTimestamp+1500, topic)
	must(err)
	say("offsets", []int64{oldest[topic][0].Offset, newest[topic][0].Offset, byTime[topic][0].Offset}, nil)

	producer := open(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	member.Close()
	_, err = admin.DeleteGroup(ctx, group)
	say("delete group", "ok", err)

	transactions(admin)

	for number, what := range []string{"move", "kill"} {
		ask(what)
		offset, err := produce(producer, what, len(codecs)+number)
		say("produce after the "+what, offset, err)
		read, err = next(reader)
		say("read after the "+what, read, err)
	}

	// The last Metadata of this client may name the killed broker as the controller.
	admin.ListTopics(ctx, topic)
	_, err = admin.DeleteTopic(ctx, topic)
	say("delete topic", "ok", err)
}
