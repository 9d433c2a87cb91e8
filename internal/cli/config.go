package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"klatch/internal/config"
	"klatch/internal/platform/userfile"
	"klatch/internal/secret"
	"klatch/store/postgres/databaseurl"
)

const (
	envPrefix        = "KLATCH_"
	storePasswordEnv = "KLATCH_STORE_PASSWORD"
)

// SuppliedPrefix is the prefix of the environment variables that supply secrets to klatch init.
const SuppliedPrefix = "KLATCH_INIT_"

// notSettings lists the KLATCH_ environment variables that are not settings.
var notSettings = map[string]bool{
	"KLATCH_PARENT_FD":  true, // set by klatch demo for its nodes
	TokenFileEnv:        true, // used by the client commands
	storePasswordEnv:    true, // not a setting, because --print-config must not show it
	secret.VariableName: true, // likewise

	// The clients for application servers read these, and may share a node's environment.
	"KLATCH_NODES": true, "KLATCH_TOKEN": true, caEnv: true, "KLATCH_DISCOVERY": true,
}

// AddConfigFlag adds the flag that names the file for ReadConfig.
func AddConfigFlag(cmd *cobra.Command) { cmd.Flags().String("config", "", "YAML `file` with settings") }

// ReadConfig returns the node configuration from the flags of cmd, the environment and the --config file.
func ReadConfig(cmd *cobra.Command, schema config.Schema) (config.Config, error) {
	cfg, _, err := ReadConfigTexts(cmd, schema)
	return cfg, err
}

// ReadConfigTexts is like ReadConfig, and also returns the raw values of the explicitly given settings.
func ReadConfigTexts(cmd *cobra.Command, schema config.Schema) (config.Config, map[string]string, error) {
	typed, _ := cmd.Flags().GetString("config") // some commands have no such flag
	path, unreadable := userfile.Path(typed)
	var text []byte
	if path != "" {
		text, unreadable = os.ReadFile(path) // the YAML decoder knows byte order marks
	}
	if unreadable != nil {
		unreadable = fmt.Errorf("--config: %w", unreadable)
	}
	contents, problems := readSettings(schema, cmd.Flags(), path, text)
	cfg, err := schema.Build(func(cfg *config.Config) []error {
		cfg.ClusterSecret = secret.Variable(os.Getenv(secret.VariableName))
		cfg.StorePassword = config.Secret(os.Getenv(storePasswordEnv))
		problems = append(problems, takeURLPassword(cmd.Flags(), cfg, contents.Merged))
		problems = append(problems, refuseRelativeSQLiteURL(contents.Merged["store.url"]))
		return append(problems, unreadable, refuseEmptyFlag(cmd.Flags(), "config"))
	}, contents.Merged)
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // a pipe can be read only once
		cfg.File = config.NewFile(path, contents, func(text []byte) (config.Contents, error) {
			contents, problems := readSettings(schema, cmd.Flags(), path, text)
			_, err := schema.Parse(contents.Merged, problems...)
			return contents, err
		})
	}
	return cfg, maps.Clone(contents.Merged), err
}

// convertStoreVariable converts the value of KLATCH_STORE, which may be an application's DATABASE_URL. Unlike a flag,
// a variable may hold a password, because other users cannot see it.
func convertStoreVariable(text string) (url, password string) {
	return databaseurl.Convert(strings.TrimSpace(text))
}

// takeURLPassword gives cfg the password in KLATCH_STORE, unless a flag names the store.
func takeURLPassword(flags *pflag.FlagSet, cfg *config.Config, texts map[string]string) error {
	_, password := convertStoreVariable(cmp.Or(os.Getenv(variable("store")), os.Getenv(variable("store.url"))))
	if password == "" || flags.Changed("store") {
		return nil
	}
	if texts["store.password-file"] != "" || (cfg.StorePassword != "" && string(cfg.StorePassword) != password) {
		return fmt.Errorf("the URL in KLATCH_STORE has a password, and %s or --store.password-file another: keep one",
			storePasswordEnv)
	}
	cfg.StorePassword = config.Secret(password)
	return nil
}

// readSettings merges raw settings from the flags, the environment and the text of the file at path, in that order of
// precedence. It returns errors in any source as problems, and so an empty value that would erase another.
func readSettings(
	schema config.Schema, flags *pflag.FlagSet, path string, file []byte,
) (_ config.Contents, problems []error) {
	texts := map[string]string{}
	keys, variables := []string{}, map[string]string{}
	for _, s := range schema.Settings() {
		keys = append(keys, s.Key)
		variables[variable(s.Key)] = s.Key
		variables[variable(s.Flag())] = s.Key
	}
	fromFile, err := parseFile(schema, path, file)
	if err != nil {
		problems = append(problems, fmt.Errorf("--config: %w", err))
	}
	for _, key := range slices.Sorted(maps.Keys(fromFile)) {
		if slices.Contains(keys, key) {
			texts[key] = fromFile[key]
			continue
		}
		// A group is empty if all its settings are commented out.
		empty := fromFile[key] == "" && slices.ContainsFunc(keys, func(k string) bool {
			return strings.HasPrefix(k, key+".")
		})
		if !empty {
			hint := DidYouMean(cmp.Or(variables[variable(key)], key), keys) // store suggests store.url
			problems = append(problems, fmt.Errorf("--config %s: there is no setting %q%s", path, key, hint))
		}
	}
	written := maps.Clone(texts)
	setBy := map[string]string{}             // the variable that set each key
	givenByFlag := map[string]*settingFlag{} // by key
	flags.Visit(func(f *pflag.Flag) {
		if given, ok := f.Value.(*settingFlag); ok {
			givenByFlag[given.setting.Key] = given
		}
	})
	for _, entry := range os.Environ() {
		name, text, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, envPrefix) || notSettings[name] || strings.HasPrefix(name, SuppliedPrefix) {
			continue
		}
		if serviceLink.MatchString(entry) {
			continue
		}
		if variables[name] == "" {
			problems = append(problems, fmt.Errorf("environment: there is no setting %s%s",
				name, DidYouMean(name, slices.Sorted(maps.Keys(variables)))))
			continue
		}
		key := variables[name]
		if key == "store.url" {
			text, _ = convertStoreVariable(text)
		}
		if other, twice := setBy[key]; twice && other != name && texts[key] != text {
			problems = append(problems,
				fmt.Errorf("environment: %s and %s are the same setting: keep one", other, name))
		}
		if isBlank(text) && !isBlank(written[key]) {
			if givenByFlag[key] == nil {
				problems = append(problems, erasure(name, key+" in "+path))
			}
			continue
		}
		setBy[key] = name
		texts[key] = text
	}
	for _, key := range slices.Sorted(maps.Keys(givenByFlag)) {
		flag := givenByFlag[key]
		// An empty address turns its listener off, which exposes nothing.
		if isBlank(flag.text) && !isBlank(texts[key]) && !flag.setting.IsListener {
			problems = append(problems, erasure("--"+flag.setting.Flag(), cmp.Or(setBy[key], key+" in "+path)))
			continue
		}
		texts[key] = flag.text
	}
	for _, s := range schema.Settings() {
		emptiedBy := setBy[s.Key]
		if givenByFlag[s.Key] != nil {
			emptiedBy = "--" + s.Flag()
		}
		_, inFile := written[s.Key]
		if emptiedBy != "" && hasDefaultItems(schema, s.Key) && !inFile && isBlank(texts[s.Key]) {
			problems = append(problems, erasureOfDefault(emptiedBy, s.Key))
		}
	}
	return config.Contents{Text: file, Written: written, Merged: texts}, problems
}

// serviceLink matches the variables that Kubernetes injects into a pod for each Service in its namespace, such as one
// named klatch or klatch-admin. NAME_PORT is recognized by its value, so that KLATCH_PORT=7070 is still an error.
var serviceLink = regexp.MustCompile(
	`^\w+_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)(_PROTO|_PORT|_ADDR)?=)`)

// variable returns the environment variable for a setting's name.
func variable(name string) string {
	return envPrefix + strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace(name))
}

// parseFile parses the text of the YAML file at path. Keys may be dotted, as in session.idle, or nested.
func parseFile(schema config.Schema, path string, text []byte) (map[string]string, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	var document, second yaml.Node
	if err := decoder.Decode(&document); err != nil && !errors.Is(err, io.EOF) { // an empty file is valid
		// YAML errors can span several lines.
		return nil, fmt.Errorf("%s: %s; indent with spaces, and put quotes around a value that begins with *, [ or {, "+
			"such as '*.shop.example' or '[::1]:7070'", path, strings.Join(strings.Fields(err.Error()), " "))
	}
	if err := decoder.Decode(&second); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: multiple YAML documents: use one document", path)
	}
	texts, lines := map[string]string{}, map[string]int{}
	for _, root := range document.Content {
		if root.Kind != yaml.MappingNode {
			return nil, fmt.Errorf("%s: write each setting as name: value, such as memory: 1GiB", path)
		}
		if err := flatten(schema, root, "", texts, lines); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return texts, nil
}

// flatten adds the settings under n to texts and their line numbers to lines, joining nested keys with dots.
func flatten(schema config.Schema, n *yaml.Node, key string, texts map[string]string, lines map[string]int) error {
	nested := isYAMLSetting(schema, key)
	if n.Kind == yaml.MappingNode && len(n.Content) > 0 && !nested {
		for i := 0; i < len(n.Content); i += 2 {
			if err := flatten(schema, n.Content[i+1], strings.TrimPrefix(key+"."+n.Content[i].Value, "."), texts,
				lines); err != nil {
				return err
			}
		}
		return nil
	}
	if first, twice := lines[key]; twice && !isListSetting(schema, key) {
		return fmt.Errorf("%s is set on line %d and on line %d: keep one", key, first, n.Line)
	}
	if nested && n.Kind != yaml.ScalarNode {
		for i, child := range n.Content {
			n.Content[i] = cmp.Or(child.Alias, child) // so that tenants can share a list
		}
		text, err := yaml.Marshal(n)
		texts[key], lines[key] = string(text), n.Line
		return err
	}
	values := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		values = n.Content
	}
	if n.Tag == "!!null" && hasDefaultItems(schema, key) { // as when all its items have been commented out
		return fmt.Errorf("line %d: %s has no value: remove it for the default, or write [] for an empty list",
			n.Line, key)
	}
	if len(values) > 1 && isSingleSetting(schema, key) {
		return fmt.Errorf("line %d: %s takes one value, not a list", n.Line, key)
	}
	all := make([]string, len(values))
	for i, value := range values {
		switch {
		case value.Kind != yaml.ScalarNode:
			return fmt.Errorf("line %d: use a string, a number or a list of them for %s", value.Line, key)
		case value.Tag != "!!null":
			all[i] = value.Value
		}
	}
	texts[key] = joinLists(texts[key], strings.Join(all, ","))
	lines[key] = n.Line
	return nil
}

// WriteConfig writes all settings in configuration file format.
func WriteConfig(schema config.Schema, out io.Writer, texts map[string]string) error {
	var file bytes.Buffer
	for _, group := range schema.Groups() {
		fmt.Fprintf(&file, "# %s\n", group.Title)
		for _, s := range group.Settings {
			text := s.Text(texts)
			value := &yaml.Node{Kind: yaml.ScalarNode, Value: text}
			if s.IsList && text != "" {
				value = &yaml.Node{Kind: yaml.SequenceNode}
				for one := range strings.SplitSeq(text, ",") {
					value.Content = append(value.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: one})
				}
			} else if hasDefaultItems(schema, s.Key) {
				value = &yaml.Node{Kind: yaml.SequenceNode} // []
			}
			line, err := yaml.Marshal(map[string]*yaml.Node{s.Key: value})
			if err != nil {
				return err
			}
			file.Write(line)
		}
	}
	_, err := file.WriteTo(out)
	return err
}
