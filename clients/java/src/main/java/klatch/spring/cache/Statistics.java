package klatch.spring.cache;

import java.util.concurrent.atomic.LongAdder;

/** Counts the uses of one cache in this process. */
final class Statistics {
    final LongAdder hits = new LongAdder();
    final LongAdder misses = new LongAdder();
    final LongAdder puts = new LongAdder();
}
