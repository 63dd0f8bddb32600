// The serializers of confluent-kafka-go. `tests/compat/clients/test_serializers.py` describes the cases.

package main

import (
	"encoding/base64"
	"encoding/json"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type Item struct {
	Name string `avro:"name" json:"name"`
}

type Order struct {
	ID   int32 `avro:"id" json:"id"`
	Item Item  `avro:"item" json:"item"`
}

type Case struct {
	Topic, Format  string
	Latest, Header bool
	Data, ID       []byte
}

func describe(err error) string { return err.Error() }

func value[T any](made T, err error) T {
	must(err)
	return made
}

func emptyMessage() proto.Message {
	set := &descriptorpb.FileDescriptorSet{}
	must(proto.Unmarshal(value(base64.StdEncoding.DecodeString(os.Getenv("DESCRIPTORS"))), set))
	found := value(value(protodesc.NewFiles(set)).FindDescriptorByName("shop.Order"))
	return dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor))
}

func write(client schemaregistry.Client, c Case) (any, error) {
	conf := *serde.NewSerializerConfig()
	conf.AutoRegisterSchemas, conf.UseLatestVersion = !c.Latest, c.Latest
	var order any = &Order{7, Item{"green tea"}}
	var serializer serde.Serializer
	var base *serde.BaseSerializer
	switch c.Format {
	case "AVRO":
		s := value(avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: conf}))
		serializer, base = s, &s.BaseSerializer
	case "JSON":
		s := value(jsonschema.NewSerializer(client, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: conf, EnableValidation: true}))
		serializer, base = s, &s.BaseSerializer
	default:
		s := value(protobuf.NewSerializer(client, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: conf}))
		serializer, base = s, &s.BaseSerializer
		message := emptyMessage()
		must(protojson.Unmarshal(value(json.Marshal(order)), message))
		order = message
	}
	if c.Header {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	headers, data, err := serializer.SerializeWithHeaders(c.Topic, order)
	id := []byte{}
	for _, header := range headers {
		id = header.Value
	}
	return map[string][]byte{"data": data, "id": id}, err
}

func read(client schemaregistry.Client, c Case) (any, error) {
	var headers []kafka.Header
	if len(c.ID) > 0 {
		headers = []kafka.Header{{Key: "__value_schema_id", Value: c.ID}}
	}
	order := &Order{}
	switch c.Format {
	case "AVRO":
		d := value(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
		return order, d.DeserializeWithHeadersInto(c.Topic, headers, c.Data, order)
	case "JSON":
		conf := jsonschema.NewDeserializerConfig()
		conf.EnableValidation = true
		d := value(jsonschema.NewDeserializer(client, serde.ValueSerde, conf))
		return order, d.DeserializeWithHeadersInto(c.Topic, headers, c.Data, order)
	}
	d := value(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	message := emptyMessage()
	err := d.DeserializeWithHeadersInto(c.Topic, headers, c.Data, message)
	return json.RawMessage(value(protojson.Marshal(message))), err
}

func main() {
	var cases []Case
	must(json.Unmarshal([]byte(os.Getenv("CASES")), &cases))
	for _, c := range cases {
		step := read
		if c.Data == nil {
			step = write
		}
		result, err := step(value(schemaregistry.NewClient(schemaregistry.NewConfig(brokers[0]))), c)
		say(c.Topic, result, err)
	}
}
