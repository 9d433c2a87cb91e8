# Build from the repository root, which has klatch's client: docker build -f examples/express/Dockerfile .
FROM node:26.15.1-slim AS build
WORKDIR /src/examples/express
COPY clients/node /src/clients/node
COPY examples/express/package.json examples/express/.npmrc ./
RUN npm install --ignore-scripts --no-audit --no-fund

FROM node:26.15.1-slim
WORKDIR /app
COPY --from=build /src/examples/express/node_modules node_modules
COPY --chown=65532:65532 examples/express .
ENV NODE_ENV=production HOST=0.0.0.0 PORT=8080
COPY --chown=65532:65532 examples/drain.sh /
USER 65532:65532
EXPOSE 8080
CMD ["sh", "/drain.sh", "node", "shop.js"]
