import java.util.TreeMap;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Prints, for each numeric setting of Apache Kafka, which of the given values it accepts. */
public class Numbers {
    public static void main(String[] values) {
        print("broker", kafka.server.KafkaConfig.configDef(), values);
        print("topic", LogConfig.configDefCopy(), values);
        print("group", GroupConfig.CONFIG_DEF, values);
    }

    private static void print(String kind, ConfigDef definitions, String[] values) {
        for (ConfigDef.ConfigKey key : new TreeMap<>(definitions.configKeys()).values()) {
            switch (key.type) {
                case SHORT, INT, LONG, DOUBLE -> { }
                default -> { continue; }
            }
            if (key.internalConfig) continue;
            StringBuilder accepted = new StringBuilder();
            for (String value : values) {
                if (accepts(key, value)) accepted.append(' ').append(value);
            }
            System.out.println(kind + " " + key.name + accepted);
        }
    }

    private static boolean accepts(ConfigDef.ConfigKey key, String value) {
        try {
            Object parsed = ConfigDef.parseType(key.name, value, key.type);
            if (key.validator != null) key.validator.ensureValid(key.name, parsed);
            return true;
        } catch (ConfigException refused) {
            return false;
        }
    }
}
