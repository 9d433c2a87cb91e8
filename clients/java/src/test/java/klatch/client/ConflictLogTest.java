package klatch.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("any-tomcat")
class ConflictLogTest {
    @Test
    void eachMinuteHasTenDifferentTexts() {
        var lines = new ArrayList<String>();
        var now = new AtomicLong();
        var log = new ConflictLog((level, message, cause) -> lines.add(message), now::get);
        for (int second = 0; second < 120; second++) {
            now.set(TimeUnit.SECONDS.toNanos(second));
            log.add("cart");
            log.add("text " + second);
        }
        assertEquals(20, lines.size());
        assertEquals(2, lines.stream().filter("klatch: cart"::equals).count());
    }
}
