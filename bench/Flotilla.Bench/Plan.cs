using Flotilla.Bench.Parts;
using Flotilla.Bench.Scenarios;
using Flotilla.Bench.Servers;

namespace Flotilla.Bench;

/// <summary>The command line is wrong, or names something that this machine lacks.</summary>
internal sealed class UsageException(string message) : Exception(message);

/// <summary>What the command line asks for.</summary>
internal sealed class Plan
{
    public const string Help = $"""
        Starts servers on this machine, measures them in alternating rounds, and prints medians and ratios.

          bench/run SCENARIO... [--on TARGET...] [OPTION...] [-- NODE_FLAG...]
          bench/run list      the scenarios with their defaults, and the groups of scenarios
          bench/run part {Part.Usage}

        Targets [default: this checkout]. Ratios are to the first target, and to the first build.
          FOLDER              a built checkout, or a folder with the program flotilla
          COMMIT              is built once, and kept in artifacts/releases
          'BUILD WORD...'     a folder or commit with node flags, VARIABLE=VALUE, or --secure for TLS and access control
          redis               two replicas, appendfsync always, and WAIT 1 after writes
          etcd                three members
          garnet              one server that waits for its log

        Options replace the defaults of the scenarios that have them:
          --rounds N          measurements of each target
          --seconds S         length of a measurement
          --warm-up S         least length of the warm-up, which then lasts until the rate is steady; 0 for none
          --clients N...      concurrent clients; each number gets a table
          --pipeline N        commands that a client sends together
          --records N         keys, elements, accounts or jobs
          --value-bytes N     size of a value
          --nodes N           nodes of each build
          --details           adds the leader's disk reads and threads to the figures of each load

        Examples:
          bench/run goals --on redis 97d4b0d4 .
          bench/run get --clients 1 50 --on . '. --reads lease'
          bench/run stalls --records 250000 -- --memory 1GiB

        Tables go to standard output, and progress to standard error. The servers' files are in TMPDIR.
        Exit codes: 0 measured, 1 a scenario failed, 2 wrong command line, 130 interrupted.
        """;

    private Plan(Scenario[] scenarios) => Scenarios = scenarios;

    /// <summary>The scenarios, with the sizes of the command line.</summary>
    public Scenario[] Scenarios { get; private set; }

    public Target[] Targets { get; private set; } = [new(".", Workspace.Checkout, [])];

    /// <summary>Flags for the nodes of all builds.</summary>
    public string[] NodeFlags { get; private set; } = [];

    public bool HasDetails { get; private set; }

    public static Plan Parse(string[] args)
    {
        var names = ValuesAt(0);
        if (names.Length == 0)
        {
            throw new UsageException("name a scenario first. See: bench/run list");
        }

        var plan = new Plan([.. names.SelectMany(Catalog.Find).Distinct()]);
        var seen = new HashSet<string>(StringComparer.Ordinal);
        for (var at = names.Length; at < args.Length;)
        {
            var option = args[at++];
            if (!seen.Add(option))
            {
                throw new UsageException($"{option} is given twice");
            }

            var values = option == "--" ? args[at..] : ValuesAt(at);
            plan.Apply(option, values);
            at += values.Length;
        }

        plan.CheckTargets(seen);
        plan.CheckNodeFlags();
        return plan;

        string[] ValuesAt(int start) => [.. args.Skip(start).TakeWhile(static word => !word.StartsWith("--", StringComparison.Ordinal))];
    }

    private void Apply(string option, string[] values)
    {
        switch (option)
        {
            case "--":
                NodeFlags = values;
                break;
            case "--on" when values.Length == 0:
                throw new UsageException("--on needs a folder, a commit, redis, etcd or garnet");
            case "--on":
                Targets = [.. values.Distinct(StringComparer.Ordinal).Select(Target.Parse)];
                break;
            case "--details" when values.Length > 0:
                throw new UsageException($"--details takes no value, but got '{values[0]}'");
            case "--details":
                HasDetails = true;
                break;
            default:
                Resize(Size.Of(option), values);
                break;
        }
    }

    private void Resize(Size size, string[] values)
    {
        var numbers = size.Parse(values);
        if (!Scenarios.Any(scenario => scenario.Sizes.ContainsKey(size)))
        {
            throw new UsageException($"none of these scenarios has {size.Option}. See: bench/run list");
        }

        Scenarios = [.. Scenarios.SelectMany(one => one.Sizes.ContainsKey(size) ? numbers.Select(n => one.With(size, n)) : [one])];
    }

    private void CheckNodeFlags()
    {
        var given = Targets.SelectMany(target => NodeSettings.Merge(NodeFlags, target.Words).Flags).ToArray();
        foreach (var scenario in Scenarios)
        {
            var varied = (scenario.Setup.Variants ?? []).SelectMany(Target.Split);
            if (varied.Intersect(given, StringComparer.Ordinal).FirstOrDefault() is { } flag)
            {
                throw new UsageException($"{scenario.Name} sets {flag} itself");
            }
        }
    }

    private void CheckTargets(HashSet<string> options)
    {
        if (Array.Find(Targets, target => !Scenarios.Any(scenario => scenario.RunsOn(target))) is { } unused)
        {
            throw new UsageException($"none of these scenarios runs on {unused.Name}. See: bench/run list");
        }

        if (Array.Find(Scenarios, scenario => !Targets.Any(scenario.RunsOn)) is { } left)
        {
            throw new UsageException($"{left.Name} runs on none of these targets. See: bench/run list");
        }

        if (Targets.All(static target => target.IsPeer) && options.Overlaps(["--", "--nodes", "--details"]))
        {
            throw new UsageException("node flags, --nodes and --details need a build among the targets");
        }
    }
}
