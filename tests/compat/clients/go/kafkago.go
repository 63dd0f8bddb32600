// The steps with kafka-go: by its Client, Writer and Reader, and by the older Conn.

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	kafka "github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/compress"
)

func describe(err error) string {
	var code kafka.Error
	var many kafka.WriteErrors
	if errors.As(err, &many) {
		err = many[0]
	}
	if errors.As(err, &code) {
		return fmt.Sprint(int(code))
	}
	return err.Error()
}

func message(name string, number int) kafka.Message {
	return kafka.Message{
		Key:     []byte("key"),
		Value:   []byte(name),
		Headers: []kafka.Header{{Key: "codec", Value: []byte(name)}},
		Time:    timestamp(number),
	}
}

func text(message kafka.Message) string {
	header := message.Headers[0]
	return record(message.Offset, message.Key, message.Value, header.Key, string(header.Value), message.Time)
}

// Only partition 0 is written to.
func firstPartition(kafka.Message, ...int) int { return 0 }

func produce(codec compress.Compression, name string, number int) error {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(brokers...),
		Topic:        topic,
		RequiredAcks: kafka.RequireAll,
		Compression:  codec,
		Balancer:     kafka.BalancerFunc(firstPartition),
		BatchTimeout: time.Millisecond,
		// Apache Kafka notices after nine seconds that a broker is dead; the default gives up after seven.
		MaxAttempts: 30,
	}
	defer writer.Close()
	return writer.WriteMessages(ctx, message(name, number))
}

func open(offset int64) *kafka.Reader {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers, Topic: topic, Partition: 0, OffsetOutOfRangeError: true, MaxWait: 100 * time.Millisecond,
	})
	must(reader.SetOffset(offset))
	return reader
}

func next(reader *kafka.Reader) (any, error) {
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	message, err := reader.ReadMessage(waiting)
	return message.Offset, err
}

func main() {
	client := &kafka.Client{Addr: kafka.TCP(brokers...), Timeout: patience}
	wanted := kafka.TopicConfig{
		Topic: topic, NumPartitions: 2, ReplicationFactor: 3,
		ConfigEntries: []kafka.ConfigEntry{{ConfigName: "retention.ms", ConfigValue: "-1"}},
	}
	create := func(step string) {
		created, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{wanted}})
		must(err)
		say(step, "ok", created.Errors[wanted.Topic])
	}
	create("create topic")
	create("create it again")
	wanted.Topic, wanted.ConfigEntries[0] = topic+".bad", kafka.ConfigEntry{ConfigName: "bad", ConfigValue: "1"}
	create("create with a bad setting")

	altered, err := client.IncrementalAlterConfigs(ctx, &kafka.IncrementalAlterConfigsRequest{
		Resources: []kafka.IncrementalAlterConfigsRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: topic,
			Configs: []kafka.IncrementalAlterConfigsRequestConfig{{Name: "delete.retention.ms", Value: "604800000"}},
		}},
	})
	must(err)
	say("alter setting", "ok", altered.Resources[0].Error)
	codecs := []compress.Compression{0, compress.Gzip, compress.Snappy, compress.Lz4, compress.Zstd}
	for number, codec := range codecs {
		name := codec.String()
		if number == 0 {
			name = "none"
		}
		say("produce "+name, "ok", produce(codec, name, number))
	}

	conn, err := kafka.DialLeader(ctx, "tcp", brokers[0], topic, 0)
	must(err)
	conn.SetDeadline(time.Now().Add(patience))
	_, err = conn.WriteMessages(message("conn", 5), message("conn", 6))
	say("Conn.WriteMessages", "ok", err)
	_, _, offset, _, err := conn.WriteCompressedMessagesAt(&compress.GzipCodec, message("compressed", 7))
	say("Conn.WriteCompressedMessages", offset, err)
	low, high, err := conn.ReadOffsets()
	say("Conn.ReadOffsets", []int64{low, high}, err)
	conn.Seek(5, io.SeekStart)
	read, err := conn.ReadMessage(1 << 20)
	say("Conn.ReadMessage", read.Offset, err)
	conn.Close()

	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers, GroupID: group, Topic: topic, StartOffset: kafka.FirstOffset, MaxWait: 100 * time.Millisecond,
	})
	texts := []string{}
	for range len(codecs) + 3 {
		waiting, cancel := context.WithTimeout(ctx, patience)
		fetched, err := reader.FetchMessage(waiting)
		cancel()
		if err != nil {
			say("fetch", nil, err)
			break
		}
		texts = append(texts, text(fetched))
		if len(texts) == len(codecs)+3 {
			say("commit", "ok", reader.CommitMessages(ctx, fetched))
		}
	}
	say("read in a group", texts, nil)

	metadata, err := client.Metadata(ctx, &kafka.MetadataRequest{})
	must(err)
	names, replicas := []string{}, map[int]int{}
	for _, each := range metadata.Topics {
		names = append(names, each.Name)
		for _, partition := range each.Partitions {
			if each.Name == topic {
				replicas[partition.ID] = len(partition.Replicas)
			}
		}
	}
	say("list topics", ours(names), nil)
	say("describe topic", replicas, nil)
	settings, err := client.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: topic, ConfigNames: []string{"delete.retention.ms"},
		}},
	})
	must(err)
	say("describe setting", settings.Resources[0].ConfigEntries[0].ConfigValue, settings.Resources[0].Error)
	listing, err := client.ListGroups(ctx, &kafka.ListGroupsRequest{})
	must(err)
	found := []string{}
	for _, each := range listing.Groups {
		found = append(found, each.GroupID)
	}
	say("list groups", ours(found), nil)
	groups, err := client.DescribeGroups(ctx, &kafka.DescribeGroupsRequest{GroupIDs: []string{group}})
	must(err)
	say("describe group", fmt.Sprintf("%s, %d member", groups.Groups[0].GroupState, len(groups.Groups[0].Members)), groups.Groups[0].Error)
	committed, err := client.OffsetFetch(ctx, &kafka.OffsetFetchRequest{GroupID: group, Topics: map[string][]int{topic: {0}}})
	must(err)
	say("committed", committed.Topics[topic][0].CommittedOffset, committed.Error)

	beyond := open(1000)
	from, err := next(beyond)
	say("seek to 1000", from, err)
	beyond.Close()
	single := open(7)
	from, err = next(single)
	say("seek to the last", from, err)
	listed, err := client.ListOffsets(ctx, &kafka.ListOffsetsRequest{Topics: map[string][]kafka.OffsetRequest{
		topic: {kafka.FirstOffsetOf(0), kafka.LastOffsetOf(0), kafka.TimeOffsetOf(0, timestamp(1).Add(500*time.Millisecond))},
	}})
	must(err)
	offsets := listed.Topics[topic][0]
	byTime := []int64{}
	for offset := range offsets.Offsets {
		byTime = append(byTime, offset)
	}
	say("offsets", append([]int64{offsets.FirstOffset, offsets.LastOffset}, byTime...), offsets.Error)

	reader.Close()
	gone, err := client.DeleteGroups(ctx, &kafka.DeleteGroupsRequest{GroupIDs: []string{group}})
	must(err)
	say("delete group", "ok", gone.Errors[group])

	for number, what := range []string{"move", "kill"} {
		ask(what)
		say("produce after the "+what, "ok", produce(0, what, 8+number))
		from, err = next(single)
		say("read after the "+what, from, err)
	}

	deleted, err := client.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{topic}})
	must(err)
	say("delete topic", "ok", deleted.Errors[topic])
}
