package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/crypto/bcrypt"
)

// database holds the shop's own data. The unit tests replace it.
type database interface {
	// Products returns all products, sorted by name.
	Products(ctx context.Context) ([]product, error)
	SetPrice(ctx context.Context, name string, cents int) error
	// Authenticate returns errWrongPassword if the user does not exist or has another password.
	Authenticate(ctx context.Context, user, password string) (admin bool, err error)
}

type product struct {
	Name  string `json:"name"`
	Cents int    `json:"cents"`
}

var errWrongPassword = errors.New("wrong name or password")

// schema creates the tables and some sample data. The lock serializes instances that start at the same time.
const schema = `
SELECT pg_advisory_xact_lock(hashtext('shop schema'));
CREATE TABLE IF NOT EXISTS products (name text PRIMARY KEY, cents integer NOT NULL);
CREATE TABLE IF NOT EXISTS users (name text PRIMARY KEY, hash text NOT NULL, admin boolean NOT NULL);
INSERT INTO products VALUES ('Coffee', 400), ('Tea', 250) ON CONFLICT DO NOTHING;
INSERT INTO users VALUES ('ann', '` + sampleHash + `', true), ('bob', '` + sampleHash + `', false)
	ON CONFLICT DO NOTHING;`

// sampleHash is the hash of "correct horse".
const sampleHash = "$2a$10$PtHnEPCehb5RB08B3MrfKu9eUXB9shYCIa51niUMtYNb8W.Jowyse"

type postgres struct{ *pgxpool.Pool }

func openDatabase(ctx context.Context, url string) (postgres, error) {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return postgres{}, err
	}
	if _, err := pool.Exec(ctx, schema); err != nil {
		pool.Close()
		return postgres{}, fmt.Errorf("create the tables: %w", err)
	}
	return postgres{pool}, nil
}

func (db postgres) Products(ctx context.Context) ([]product, error) {
	rows, _ := db.Query(ctx, "SELECT name, cents FROM products ORDER BY name") // CollectRows returns the error
	return pgx.CollectRows(rows, pgx.RowToStructByPos[product])
}

func (db postgres) SetPrice(ctx context.Context, name string, cents int) error {
	_, err := db.Exec(ctx, "UPDATE products SET cents = $2 WHERE name = $1", name, cents)
	return err
}

func (db postgres) Authenticate(ctx context.Context, user, password string) (admin bool, err error) {
	hash := sampleHash // an unknown user takes as long to reject as a known one
	err = db.QueryRow(ctx, "SELECT hash, admin FROM users WHERE name = $1", user).Scan(&hash, &admin)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return false, err
	}
	if bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) != nil || err != nil {
		return false, errWrongPassword
	}
	return admin, nil
}
