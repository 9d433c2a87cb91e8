import path from "node:path";

export default {
  turbopack: { root: path.resolve("..") }, // where node_modules is
  expireTime: 3600, // or stale-while-revalidate lets the browser show old news, even without a proxy
  redirects: () => [{ source: "/offer", destination: "/price", permanent: true }],
};
