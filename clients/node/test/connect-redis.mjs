// connect-redis exports itself only to `import`. CommonJS files require this module instead.
export { RedisStore } from "connect-redis";
