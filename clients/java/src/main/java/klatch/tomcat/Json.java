package klatch.tomcat;

import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Converts between compact JSON and Map, List, String, BigDecimal, Boolean and null. */
final class Json {
    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
    }

    /** Parses a response of klatch. It throws a RuntimeException for most other text. */
    static Map<String, Object> parse(String text) {
        return object(new Json(text).readValue());
    }

    /** Casts a parsed value to an object. A missing one is empty. */
    @SuppressWarnings("unchecked")
    static Map<String, Object> object(Object value) {
        return value == null ? Map.of() : (Map<String, Object>) value;
    }

    static StringBuilder write(StringBuilder out, Object value) {
        String separator = "";
        if (value instanceof Map<?, ?> members) {
            out.append('{');
            for (var member : members.entrySet()) {
                write(out.append(separator), member.getKey());
                write(out.append(':'), member.getValue());
                separator = ",";
            }
            return out.append('}');
        }
        if (value instanceof List<?> items) {
            out.append('[');
            for (Object item : items) {
                write(out.append(separator), item);
                separator = ",";
            }
            return out.append(']');
        }
        return value instanceof String string ? quote(out, string) : out.append(value);
    }

    private static StringBuilder quote(StringBuilder out, String string) {
        out.append('"');
        for (char c : string.toCharArray()) {
            if (c == '"' || c == '\\') {
                out.append('\\').append(c);
            } else if (c < ' ' || Character.isSurrogate(c)) { // UTF-8 cannot encode an unpaired surrogate
                out.append("\\u").append(HexFormat.of().toHexDigits(c));
            } else {
                out.append(c);
            }
        }
        return out.append('"');
    }

    private Object readValue() {
        if (accept('"')) {
            return readString();
        }
        if (accept('{')) {
            var members = new LinkedHashMap<String, Object>();
            while (!accept('}')) {
                String name = (String) readValue();
                accept(':');
                members.put(name, readValue());
                accept(',');
            }
            return members;
        }
        if (accept('[')) {
            var items = new ArrayList<Object>();
            while (!accept(']')) {
                items.add(readValue());
                accept(',');
            }
            return items;
        }
        int start = position;
        while (",]}".indexOf(text.charAt(position)) < 0) {
            position++;
        }
        String literal = text.substring(start, position).strip();
        return switch (literal) {
            case "null" -> null;
            case "true", "false" -> Boolean.valueOf(literal);
            default -> new BigDecimal(literal);
        };
    }

    private String readString() {
        String plain = text.substring(position, text.indexOf('"', position));
        if (plain.indexOf('\\') < 0) {
            position += plain.length() + 1;
            return plain;
        }
        var out = new StringBuilder();
        for (char c = text.charAt(position++); c != '"'; c = text.charAt(position++)) {
            out.append(c == '\\' ? readEscape() : c);
        }
        return out.toString();
    }

    private char readEscape() {
        if (accept('u')) {
            position += 4;
            return (char) HexFormat.fromHexDigits(text, position - 4, position);
        }
        return "\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(position++)));
    }

    private boolean accept(char c) {
        while (text.charAt(position) <= ' ') {
            position++;
        }
        if (text.charAt(position) != c) {
            return false;
        }
        position++;
        return true;
    }
}
