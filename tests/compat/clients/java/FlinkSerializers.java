// Apache Flink's format for Avro with a schema registry. `tests/compat/clients/test_serializers.py`
// describes the cases.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Map;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericData;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroDeserializationSchema;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroSerializationSchema;

public class FlinkSerializers {
    static final ObjectMapper JSON = new ObjectMapper();
    static final Schema SCHEMA = new Schema.Parser().parse(System.getenv("AVRO"));

    static Object write(String url, String topic) {
        var item = new GenericData.Record(SCHEMA.getField("item").schema());
        item.put("name", "green tea");
        var order = new GenericData.Record(SCHEMA);
        order.put("id", 7);
        order.put("item", item);
        var writer = ConfluentRegistryAvroSerializationSchema.forGeneric(topic + "-value", SCHEMA, url);
        return Map.of("data", writer.serialize(order), "id", "");
    }

    static Object read(String url, byte[] data) throws Exception {
        var reader = ConfluentRegistryAvroDeserializationSchema.forGeneric(SCHEMA, url);
        return JSON.readTree(reader.deserialize(data).toString());
    }

    public static void main(String[] arguments) throws Exception {
        for (JsonNode each : JSON.readTree(System.getenv("CASES"))) {
            String url = arguments[0], topic = each.get("topic").asText();
            Object result = each.has("data") ? read(url, each.get("data").binaryValue()) : write(url, topic);
            System.out.println(JSON.writeValueAsString(Map.of("step", topic, "result", result)));
        }
    }
}
