import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Scanner;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.ConsumerGroupDescription;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.protocol.Errors;

/**
 * The steps with Apache Kafka's own clients, from release 2.1 on. `tests/compat/clients/__init__.py`
 * describes what it prints.
 */
class Steps {
    static final long FIRST_TIMESTAMP = 1_700_000_000_000L;
    static final Duration PATIENCE = Duration.ofSeconds(60);
    static final String[] CODECS = {"none", "gzip", "snappy", "lz4", "zstd"};

    static String brokers;
    static String prefix;
    static String topic;
    static String group;
    static TopicPartition partition;
    static final Scanner INPUT = new Scanner(System.in);

    public static void main(String[] arguments) throws Exception {
        brokers = arguments[0];
        prefix = arguments[1];
        topic = prefix + ".records";
        group = prefix + ".group";
        partition = new TopicPartition(topic, 0);
        try (AdminClient admin = AdminClient.create(properties())) {
            run(admin);
        }
    }

    static void run(AdminClient admin) throws Exception {
        step("create topic", () -> create(admin, topic, "retention.ms", "-1"));
        step("create it again", () -> create(admin, topic, "retention.ms", "-1"));
        step("create with a bad setting", () -> create(admin, topic + ".bad", "bad", "1"));
        step("alter setting", () -> alter(admin));

        for (int number = 0; number < CODECS.length; number++) {
            int at = number;
            try (KafkaProducer<String, String> producer = producer(CODECS[number])) {
                step("produce " + CODECS[number], () -> produce(producer, CODECS[at], at));
            }
        }

        KafkaConsumer<String, String> member = consumer();
        member.subscribe(Collections.singleton(topic));
        List<ConsumerRecord<String, String>> read = poll(member, CODECS.length);
        List<String> texts = new ArrayList<>();
        for (ConsumerRecord<String, String> record : read) {
            texts.add(text(record));
        }
        say("read in a group", texts);
        step("commit", () -> {
            member.commitSync(Collections.singletonMap(partition, new OffsetAndMetadata(CODECS.length)));
            return "ok";
        });
        step("committed", () -> admin.listConsumerGroupOffsets(group)
            .partitionsToOffsetAndMetadata().get().get(partition).offset());
        step("list topics", () -> ours(admin.listTopics().names().get()));
        step("describe topic", () -> describe(admin));
        step("describe setting", () -> {
            ConfigResource asked = new ConfigResource(ConfigResource.Type.TOPIC, topic);
            return admin.describeConfigs(Collections.singleton(asked)).all().get().get(asked)
                .get("delete.retention.ms").value();
        });
        step("list groups", () -> {
            List<String> names = new ArrayList<>();
            admin.listConsumerGroups().all().get().forEach(each -> names.add(each.groupId()));
            return ours(names);
        });
        step("describe group", () -> {
            ConsumerGroupDescription found =
                admin.describeConsumerGroups(Collections.singleton(group)).all().get().get(group);
            return found.state() + ", " + found.members().size() + " member";
        });

        try (KafkaConsumer<String, String> beyond = sought(1000)) {
            step("seek to 1000", () -> poll(beyond, 1).get(0).offset());
        }
        KafkaConsumer<String, String> reader = sought(CODECS.length - 1);
        step("seek to the last", () -> poll(reader, 1).get(0).offset());
        step("offsets", () -> Arrays.asList(
            reader.beginningOffsets(Collections.singleton(partition)).get(partition),
            reader.endOffsets(Collections.singleton(partition)).get(partition),
            reader.offsetsForTimes(Collections.singletonMap(partition, timestamp(1) + 500)).get(partition).offset()));

        member.close();
        step("delete group", () -> done(admin.deleteConsumerGroups(Collections.singleton(group)).all()));

        transactions(admin);

        try (KafkaProducer<String, String> producer = producer("none")) {
            int number = CODECS.length;
            for (String what : new String[] {"move", "kill"}) {
                int at = number++;
                ask(what);
                step("produce after the " + what, () -> produce(producer, what, at));
                step("read after the " + what, () -> poll(reader, 1).get(0).offset());
            }
        }
        reader.close();
        step("delete topic", () -> done(admin.deleteTopics(Collections.singleton(topic)).all()));
    }

    /** Writes in transactions, and commits offsets in them for a group of their own. */
    static void transactions(AdminClient admin) throws Exception {
        String processing = prefix + ".processing";
        TopicPartition written = new TopicPartition(topic, 1);
        KafkaProducer<String, String> zombie = transactional();
        begin(zombie, "committed", processing, 5);
        zombie.commitTransaction();
        begin(zombie, "aborted", processing, 3);
        zombie.abortTransaction();
        begin(zombie, "of a zombie", processing, 4);
        KafkaProducer<String, String> successor = transactional();
        step("commit of a zombie", () -> {
            try {
                zombie.commitTransaction();
                return "ok";
            } catch (ProducerFencedException error) {
                return "fenced"; // Its code depends on the release.
            }
        });
        successor.beginTransaction();
        successor.send(new ProducerRecord<>(topic, 1, null, "of its successor"));
        successor.commitTransaction();
        Properties properties = properties();
        properties.put("isolation.level", "read_committed");
        try (KafkaConsumer<String, String> reader = new KafkaConsumer<>(properties)) {
            reader.assign(Collections.singleton(written));
            reader.seek(written, 0);
            List<String> values = new ArrayList<>();
            poll(reader, 2).forEach(each -> values.add(each.value()));
            say("read committed", values);
        }
        step("committed in a transaction", () -> admin.listConsumerGroupOffsets(processing)
            .partitionsToOffsetAndMetadata().get().get(partition).offset());
        zombie.close();
        successor.close();
    }

    static KafkaProducer<String, String> transactional() {
        Properties properties = properties();
        properties.put("transactional.id", prefix);
        KafkaProducer<String, String> producer = new KafkaProducer<>(properties);
        producer.initTransactions();
        return producer;
    }

    /** Release 2.1 has the name of the group where release 4 wants its metadata (KIP-447). */
    static void begin(KafkaProducer<String, String> producer, String value, String processing, long offset)
            throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, 1, null, value));
        Class<?> type = String.class;
        Object group = processing;
        try {
            type = Class.forName("org.apache.kafka.clients.consumer.ConsumerGroupMetadata");
            group = type.getConstructor(String.class).newInstance(processing);
        } catch (ClassNotFoundException isOld) {
            // The name will do.
        }
        KafkaProducer.class.getMethod("sendOffsetsToTransaction", Map.class, type)
            .invoke(producer, Collections.singletonMap(partition, new OffsetAndMetadata(offset)), group);
    }

    static String create(AdminClient admin, String name, String setting, String value) throws Exception {
        NewTopic wanted = new NewTopic(name, 2, (short) 3).configs(Collections.singletonMap(setting, value));
        return done(admin.createTopics(Collections.singleton(wanted)).all());
    }

    static String done(KafkaFuture<Void> future) throws Exception {
        future.get();
        return "ok";
    }

    /** Release 2.1 replaces all settings at once, release 4 changes only those that it names. */
    @SuppressWarnings("unchecked")
    static String alter(AdminClient admin) throws Exception {
        ConfigResource altered = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        org.apache.kafka.clients.admin.ConfigEntry entry =
            new org.apache.kafka.clients.admin.ConfigEntry("delete.retention.ms", "604800000");
        Object result;
        try {
            Class<?> type = Class.forName("org.apache.kafka.clients.admin.AlterConfigOp");
            Class<Enum> operations = (Class<Enum>) Class.forName(type.getName() + "$OpType");
            Object operation = type.getConstructors()[0].newInstance(entry, Enum.valueOf(operations, "SET"));
            result = AdminClient.class.getMethod("incrementalAlterConfigs", Map.class)
                .invoke(admin, Collections.singletonMap(altered, Collections.singleton(operation)));
        } catch (ClassNotFoundException isOld) {
            org.apache.kafka.clients.admin.Config all = new org.apache.kafka.clients.admin.Config(Arrays.asList(
                entry, new org.apache.kafka.clients.admin.ConfigEntry("retention.ms", "-1")));
            result = AdminClient.class.getMethod("alterConfigs", Map.class)
                .invoke(admin, Collections.singletonMap(altered, all));
        }
        return done((KafkaFuture<Void>) result.getClass().getMethod("all").invoke(result));
    }

    /** The number of replicas of each partition. Release 4 has another name for the answers. */
    @SuppressWarnings("unchecked")
    static Map<Integer, Integer> describe(AdminClient admin) throws Exception {
        Object result = admin.describeTopics(Collections.singleton(topic));
        Object found;
        try {
            found = result.getClass().getMethod("topicNameValues").invoke(result);
        } catch (NoSuchMethodException isOld) {
            found = result.getClass().getMethod("values").invoke(result);
        }
        Map<Integer, Integer> replicas = new TreeMap<>();
        ((Map<String, KafkaFuture<TopicDescription>>) found).get(topic).get().partitions()
            .forEach(each -> replicas.put(each.partition(), each.replicas().size()));
        return replicas;
    }

    static Properties properties() {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", brokers);
        for (String kind : new String[] {"key", "value"}) {
            properties.put(kind + ".serializer", "org.apache.kafka.common.serialization.StringSerializer");
            properties.put(kind + ".deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        }
        return properties;
    }

    static KafkaProducer<String, String> producer(String codec) {
        Properties properties = properties();
        properties.put("acks", "all");
        properties.put("compression.type", codec);
        return new KafkaProducer<>(properties);
    }

    static long produce(KafkaProducer<String, String> producer, String name, int number) throws Exception {
        ProducerRecord<String, String> record = new ProducerRecord<>(topic, 0, timestamp(number), "key", name);
        record.headers().add("codec", name.getBytes());
        return producer.send(record).get().offset();
    }

    static KafkaConsumer<String, String> consumer() {
        Properties properties = properties();
        properties.put("group.id", group);
        properties.put("auto.offset.reset", "earliest");
        properties.put("enable.auto.commit", "false");
        return new KafkaConsumer<>(properties);
    }

    static KafkaConsumer<String, String> sought(long offset) {
        KafkaConsumer<String, String> consumer = consumer();
        consumer.assign(Collections.singleton(partition));
        consumer.seek(partition, offset);
        return consumer;
    }

    static List<ConsumerRecord<String, String>> poll(KafkaConsumer<String, String> consumer, int wanted) {
        List<ConsumerRecord<String, String>> found = new ArrayList<>();
        long deadline = System.nanoTime() + PATIENCE.toNanos();
        while (found.size() < wanted) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("not all came");
            }
            consumer.poll(Duration.ofSeconds(1)).forEach(found::add);
        }
        return found;
    }

    static long timestamp(int number) {
        return FIRST_TIMESTAMP + number * 1000L;
    }

    static String text(ConsumerRecord<String, String> record) {
        Header header = record.headers().iterator().next();
        return String.format("%d %s %s %s=%s %d", record.offset(), record.key(), record.value(),
            header.key(), new String(header.value()), record.timestamp());
    }

    /** Names without the prefix of this program, of those that have it. */
    static List<String> ours(Collection<String> names) {
        List<String> found = new ArrayList<>();
        for (String name : names) {
            if (name.startsWith(prefix + ".")) {
                found.add(name.substring(prefix.length() + 1));
            }
        }
        return found;
    }

    static void step(String name, Callable<Object> call) {
        try {
            say(name, call.call());
        } catch (Exception error) {
            Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
            short code = Errors.forException(cause).code();
            say(name, "error " + (code == -1 ? cause.toString() : code + ": " + cause.getMessage()));
        }
    }

    /** Has something done to the leader of partition 0 ("move" or "kill"); returns once it is. */
    static void ask(String what) {
        Map<String, Object> line = new HashMap<>();
        line.put(what, topic);
        line.put("partition", 0);
        System.out.println(json(line));
        INPUT.nextLine();
    }

    static void say(String step, Object result) {
        Map<String, Object> line = new TreeMap<>();
        line.put("step", step);
        line.put("result", result);
        System.out.println(json(line));
    }

    static String json(Object value) {
        List<String> parts = new ArrayList<>();
        if (value instanceof Map) {
            ((Map<?, ?>) value).forEach((key, each) -> parts.add(json(key.toString()) + ": " + json(each)));
            return "{" + String.join(", ", parts) + "}";
        }
        if (value instanceof Collection) {
            ((Collection<?>) value).forEach(each -> parts.add(json(each)));
            return "[" + String.join(", ", parts) + "]";
        }
        if (value instanceof Number) {
            return value.toString();
        }
        return '"' + String.valueOf(value).replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", "\\n") + '"';
    }
}
