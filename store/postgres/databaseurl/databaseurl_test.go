package databaseurl

import "testing"

func TestConvertAcceptsTheURLsOfApplications(t *testing.T) {
	for _, c := range []struct{ from, given, store, password string }{
		{"Heroku", "postgres://ann:pw@db:5432/shop", "postgres://ann@db:5432/shop", "pw"},
		{"Neon", "postgresql://ann:pw@db/shop?sslmode=require&channel_binding=require",
			"postgresql://ann@db/shop?sslmode=require&channel_binding=require", "pw"},
		{"Supabase", "postgres://postgres.x:pw@db:6543/postgres?sslmode=require&supa=base-pooler.x&pgbouncer=true",
			"postgres://postgres.x@db:6543/postgres?sslmode=require", "pw"},
		{"Azure", "postgres://ann@server:pw@db/shop", "postgres://ann@server@db/shop", "pw"},
		{"Cloud SQL", "postgres://ann:pw@/shop?host=/cloudsql/a:b:c",
			"postgres://ann@/shop?host=/cloudsql/a:b:c", "pw"},
		{"Django", "postgis://ann:p%40%2Fw+@db/shop?conn_max_age=600&currentSchema=a",
			"postgres://ann@db/shop", "p@/w+"},
		{"Rails", "postgres://ann:@db/shop?encoding=unicode&pool=5&timeout=5000", "postgres://ann@db/shop", ""},
		{"Prisma", "postgresql://ann:pw@db/shop?schema=public", "postgresql://ann@db/shop", "pw"},
		{"SQLAlchemy", "postgresql+asyncpg://ann:pw@db/shop?ssl=require",
			"postgres://ann@db/shop?sslmode=require", "pw"},
		{"node-postgres", "postgres://db/shop?sslmode=no-verify", "postgres://db/shop?sslmode=require", ""},
		{"JDBC", "jdbc:postgresql://db:5432/shop?user=ann@server&password=p%26w&ssl=true",
			"postgres://db:5432/shop?user=ann@server&sslmode=verify-full", "p&w"},
		{"JDBC's tuning", "jdbc:postgresql://db/shop?stringtype=unspecified&tcpKeepAlive=true&connectTimeout=10&" +
			"socketTimeout=30&loginTimeout=10&defaultRowFetchSize=100&autosave=conservative", "postgres://db/shop", ""},
		{"Doctrine", "postgresql://ann:pw@db/shop?serverVersion=16&charset=utf8", "postgresql://ann@db/shop", "pw"},
		{"two TLS parameters", "postgres://db/shop?ssl=true&sslmode=require", "postgres://db/shop?sslmode=require", ""},
		{"no escapes", "postgres://ann:p@s/s?#%@db/shop", "postgres://ann@db/shop", "p@s/s?#%"},
		{"an @ in a parameter", "postgres://ann:pw@db/shop?application_name=a@b",
			"postgres://ann@db/shop?application_name=a@b", "pw"},
		{"IPv6", "postgres://ann:pw@[::1]:5432/shop", "postgres://ann@[::1]:5432/shop", "pw"},
		{"klatch", "postgres://db1:5432,db2/shop?timeout=5s&pool_max_conns=4&unknown=1",
			"postgres://db1:5432,db2/shop?timeout=5s&pool_max_conns=4&unknown=1", ""},
		{"another store", "couchbase://ann:pw@db/shop?pool=5", "couchbase://ann:pw@db/shop?pool=5", ""},
	} {
		if store, password := Convert(c.given); store != c.store || password != c.password {
			t.Errorf("%s: got %q and %q, want %q and %q", c.from, store, password, c.store, c.password)
		}
	}
}
