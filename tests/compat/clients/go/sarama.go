// The steps with Sarama.

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/IBM/sarama"
)

func describe(err error) string {
	var code sarama.KError
	var topicError *sarama.TopicError
	switch {
	case errors.As(err, &topicError) && topicError.ErrMsg != nil:
		return fmt.Sprintf("%d: %s", int16(topicError.Err), *topicError.ErrMsg)
	case errors.As(err, &topicError):
		return fmt.Sprint(int16(topicError.Err))
	case errors.As(err, &code):
		return fmt.Sprint(int16(code))
	}
	return err.Error()
}

func configuration(codec sarama.CompressionCodec) *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.V2_8_0_0
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	// Apache Kafka notices after nine seconds that a broker is dead; the default gives up after 0.3 s.
	config.Producer.Retry.Max = 300
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Compression = codec
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	if sarama.MaxVersion.String() < "3.4" {
		// Release 1.38 commits with version 1 of the request, which Apache Kafka 4 no longer takes
		// (KIP-896). With a retention it is version 2.
		config.Consumer.Offsets.Retention = 7 * 24 * time.Hour
	}
	return config
}

func produce(producer sarama.SyncProducer, name string, number int) (int64, error) {
	_, offset, err := producer.SendMessage(&sarama.ProducerMessage{
		Topic:     topic,
		Partition: 0,
		Key:       sarama.StringEncoder("key"),
		Value:     sarama.StringEncoder(name),
		Headers:   []sarama.RecordHeader{{Key: []byte("codec"), Value: []byte(name)}},
		Timestamp: timestamp(number),
	})
	return offset, err
}

func text(message *sarama.ConsumerMessage) string {
	header := message.Headers[0]
	return record(message.Offset, message.Key, message.Value, string(header.Key), string(header.Value), message.Timestamp)
}

// A member that reads `wanted` records, and commits the last.
type member struct {
	wanted int
	read   []string
	stop   func()
}

func (m *member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (m *member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	if claim.Partition() != 0 {
		<-session.Context().Done()
		return nil
	}
	for message := range claim.Messages() {
		m.read = append(m.read, text(message))
		session.MarkMessage(message, "")
		if len(m.read) == m.wanted {
			session.Commit()
			m.stop()
			return nil
		}
	}
	return nil
}

func next(partition sarama.PartitionConsumer) (any, error) {
	select {
	case message := <-partition.Messages():
		return message.Offset, nil
	case <-time.After(patience):
		return nil, errors.New("nothing came")
	}
}

func transactional() sarama.SyncProducer {
	config := configuration(sarama.CompressionNone)
	config.Producer.Transaction.ID = prefix
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer(brokers, config)
	must(err)
	return producer
}

// begin writes a record, and commits an offset of what was processed for it.
func begin(producer sarama.SyncProducer, value string, offset int64) {
	must(producer.BeginTxn())
	_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Partition: 1, Value: sarama.StringEncoder(value)})
	must(err)
	offsets := []*sarama.PartitionOffsetMetadata{{Partition: 0, Offset: offset}}
	must(producer.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{topic: offsets}, processing))
}

func transactions(admin sarama.ClusterAdmin) {
	zombie := transactional()
	begin(zombie, "committed", 5)
	must(zombie.CommitTxn())
	begin(zombie, "aborted", 3)
	must(zombie.AbortTxn())
	begin(zombie, "of a zombie", 4)
	successor := transactional()
	err := zombie.CommitTxn()
	if errors.Is(err, sarama.ErrInvalidProducerEpoch) || errors.Is(err, sarama.ErrProducerFenced) {
		// Release 1.38 gets the first of these errors, later ones the second.
		say("commit of a zombie", "fenced", nil)
	} else {
		say("commit of a zombie", "ok", err)
	}
	begin(successor, "of its successor", 5)
	must(successor.CommitTxn())
	config := configuration(sarama.CompressionNone)
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	consumer, err := sarama.NewConsumer(brokers, config)
	must(err)
	partition, err := consumer.ConsumePartition(topic, 1, sarama.OffsetOldest)
	must(err)
	values := []string{}
	for len(values) < 2 {
		select {
		case message := <-partition.Messages():
			values = append(values, string(message.Value))
		case <-time.After(patience):
			must(errors.New("not all came"))
		}
	}
	say("read committed", values, nil)
	committed, err := admin.ListConsumerGroupOffsets(processing, map[string][]int32{topic: {0}})
	say("committed in a transaction", committed.GetBlock(topic, 0).Offset, err)
}

func main() {
	client, err := sarama.NewClient(brokers, configuration(sarama.CompressionNone))
	must(err)
	admin, err := sarama.NewClusterAdminFromClient(client)
	must(err)

	unlimited, week, bad := "-1", "604800000", "1"
	detail := &sarama.TopicDetail{
		NumPartitions:     2,
		ReplicationFactor: 3,
		ConfigEntries:     map[string]*string{"retention.ms": &unlimited},
	}
	say("create topic", "ok", admin.CreateTopic(topic, detail, false))
	say("create it again", "ok", admin.CreateTopic(topic, detail, false))
	detail.ConfigEntries = map[string]*string{"bad": &bad}
	say("create with a bad setting", "ok", admin.CreateTopic(topic+".bad", detail, false))
	say("alter setting", "ok", admin.AlterConfig(sarama.TopicResource, topic, map[string]*string{"delete.retention.ms": &week, "retention.ms": &unlimited}, false))
	codecs := []sarama.CompressionCodec{
		sarama.CompressionNone, sarama.CompressionGZIP, sarama.CompressionSnappy, sarama.CompressionLZ4, sarama.CompressionZSTD,
	}
	for number, codec := range codecs {
		producer, err := sarama.NewSyncProducer(brokers, configuration(codec))
		must(err)
		offset, err := produce(producer, codec.String(), number)
		say("produce "+codec.String(), offset, err)
		producer.Close()
	}

	members, err := sarama.NewConsumerGroupFromClient(group, client)
	must(err)
	done := make(chan struct{})
	reader := &member{wanted: len(codecs), stop: func() { close(done) }}
	go members.Consume(ctx, []string{topic}, reader)
	select {
	case <-done:
		say("read in a group", reader.read, nil)
	case <-time.After(patience):
		say("read in a group", reader.read, errors.New("not all came"))
	}
	topics, err := admin.ListTopics()
	names := []string{}
	for name := range topics {
		names = append(names, name)
	}
	say("list topics", ours(names), err)
	described, err := admin.DescribeTopics([]string{topic})
	replicas := map[int32]int{}
	for _, partition := range described[0].Partitions {
		replicas[partition.ID] = len(partition.Replicas)
	}
	say("describe topic", replicas, err)
	settings, err := admin.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: topic, ConfigNames: []string{"delete.retention.ms"}})
	say("describe setting", settings[0].Value, err)
	listed, err := admin.ListConsumerGroups()
	names = []string{}
	for name := range listed {
		names = append(names, name)
	}
	say("list groups", ours(names), err)
	groups, err := admin.DescribeConsumerGroups([]string{group})
	say("describe group", fmt.Sprintf("%s, %d member", groups[0].State, len(groups[0].Members)), err)
	committed, err := admin.ListConsumerGroupOffsets(group, map[string][]int32{topic: {0}})
	say("committed", committed.GetBlock(topic, 0).Offset, err)

	consumer, err := sarama.NewConsumerFromClient(client)
	must(err)
	_, err = consumer.ConsumePartition(topic, 0, 1000)
	say("seek to 1000", "ok", err)
	partition, err := consumer.ConsumePartition(topic, 0, int64(len(codecs)-1))
	must(err)
	offset, err := next(partition)
	say("seek to the last", offset, err)
	oldest, err := client.GetOffset(topic, 0, sarama.OffsetOldest)
	must(err)
	newest, err := client.GetOffset(topic, 0, sarama.OffsetNewest)
	must(err)
	byTime, err := client.GetOffset(topic, 0, firstTimestamp+1500)
	say("offsets", []int64{oldest, newest, byTime}, err)

	producer, err := sarama.NewSyncProducerFromClient(client)
	must(err)
	members.Close()
	say("delete group", "ok", admin.DeleteConsumerGroup(group))

	transactions(admin)

	for number, what := range []string{"move", "kill"} {
		ask(what)
		offset, err := produce(producer, what, len(codecs)+number)
		say("produce after the "+what, offset, err)
		read, err := next(partition)
		say("read after the "+what, read, err)
	}

	say("delete topic", "ok", admin.DeleteTopic(topic))
}
