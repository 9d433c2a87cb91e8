package application;

import jakarta.annotation.Resource;
import jakarta.enterprise.context.Dependent;
import javax.sql.DataSource;

/** Looks up a connection pool only when it is created, so that the other server has not used the pool. */
@Dependent
public class Database {
  @Resource(lookup = "jdbc/__TimerPool")
  private DataSource pool;

  DataSource pool() {
    return pool;
  }
}
