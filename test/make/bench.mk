##@ Benchmarks (results in docs/reference/benchmarks.md)

# $(call for,BENCHMARKS,TARGETS) is the targets if NAME selects one of the benchmarks.
for = $(if $(filter $(addsuffix %,$(1)),$(NAME)),$(2))
BENCH_NEEDS = $(if $(NAME),build) \
	$(call for,Cost CacheStalls CacheWrites,bin/cbserver) \
	$(call for,Fleet ActionCPU,bin/applications/go) \
	$(call for,Tomcat Losses ActionCPU,jar bin/applications/java) \
	$(call for,ApplicationCaches RealPage Calls,jar bin/applications/caches) \
	$(call for,SpringSession AddedLatency,jar bin/applications/java bin/applications/reactive)

.PHONY: bench
bench: $(BENCH_NEEDS) ## run a benchmark, or list them (NAME=Speed ARGS="-benchtime 5x" BEFORE=another/klatch)
	@$(GOENV) test/bench/run.sh '$(NAME)' $(ARGS) $(if $(BEFORE),-before $(abspath $(BEFORE)))
