using Flotilla.Linearizability;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>Keys that only one client writes, with all states that its replies allow, now and earlier.</summary>
/// <param name="database">The number for <c>SELECT</c>.</param>
/// <param name="prefixes">The beginning of the keys, for each of their slots.</param>
internal sealed class OwnedKeys(int database, params string[] prefixes)
{
    /// <summary>In each slot, this key counts the transactions over all slots.</summary>
    public const string Counter = "counter";

    /// <summary>Each slot has two keys that mostly hold each of these types.</summary>
    public static readonly string[] Types = ["string", "list", "set", "zset", "hash", "stream"];

    private readonly List<Pipeline> _past = [new(TimeSpan.Zero, TimeSpan.Zero, [], [new Keyspace([])])];

    public int Database => database;

    public string[] Prefixes => prefixes;

    /// <summary>The states that the keys may have now.</summary>
    public List<Keyspace> States => _past[^1].After;

    /// <summary>A request with an unknown outcome may still take effect. No more writes follow, so the states stay few.</summary>
    public bool IsInDoubt { get; private set; }

    public static string[] KeysOf(string prefix) =>
        [prefix + Counter, .. Types.SelectMany(type => new[] { $"{prefix}{type}1", $"{prefix}{type}2" })];

    /// <summary>Takes the replies to a pipeline. Fails the run if no state explains them.</summary>
    public void Take(Exchange[] exchanges, TimeSpan sent, TimeSpan answered)
    {
        var pipeline = new Pipeline(sent, answered, [], []);
        var effective = Array.FindAll(exchanges, static one => one.Outcome != Outcome.Fail);
        States.ForEach(state => Explain([state], effective, [], pipeline));
        if (pipeline.After.Count == 0)
        {
            throw new ClaimException($"Model: in {this}, {Difference(States[0].Copy(), effective)}");
        }

        _past.Add(pipeline);
        IsInDoubt |= Array.Exists(exchanges, static one => one.Outcome == Outcome.Unknown);
    }

    /// <summary>All states that the keys may have had at some moment between two times.</summary>
    public List<Keyspace> StatesBetween(TimeSpan begin, TimeSpan end) =>
    [
        .. _past.FindLast(one => one.Answered <= begin)!.After,
        .. _past.Where(one => one.Answered > begin && one.Sent <= end).SelectMany(static one => one.Meanwhile),
    ];

    /// <summary>Continues with other states, as after a restore.</summary>
    public void Reset(List<Keyspace> states, TimeSpan now) => _past.Add(new Pipeline(now, now, states, states));

    /// <summary>Runs requests on a state, and describes the first reply that differs. Null if there is none.</summary>
    public static string? Difference(Keyspace state, IEnumerable<Exchange> exchanges)
    {
        var redis = new ModelRedis(state);
        foreach (var exchange in exchanges.Where(static one => one.Outcome == Outcome.Ok))
        {
            var expected = exchange.Request.Run(redis);
            if (expected != exchange.Reply)
            {
                return $"{exchange}, and not {expected.Replace("..", "", StringComparison.Ordinal)}";
            }
        }

        return null;
    }

    public override string ToString() => database == 0 ? string.Join(" and ", prefixes) : $"database {database}";

    /// <summary>Tries all orders. A request with an unknown outcome takes effect at its place, later, or never.</summary>
    private static void Explain(Keyspace[] path, Exchange[] rest, Request[] late, Pipeline found)
    {
        foreach (var request in late)
        {
            var changed = path[^1].Copy();
            _ = request.Run(new ModelRedis(changed));
            Explain([.. path, changed], rest, Array.FindAll(late, other => other != request), found);
        }

        var next = path[^1].Copy();
        if (rest is [])
        {
            found.Meanwhile.AddRange(path);
            found.After.Add(next);
        }
        else if (rest[0].Outcome == Outcome.Unknown)
        {
            Explain(path, rest[1..], [.. late, rest[0].Request], found);
        }
        else if (rest[0].Request.Run(new ModelRedis(next)) == rest[0].Reply)
        {
            Explain([.. path, next], rest[1..], late, found);
        }
    }

    private sealed record Pipeline(TimeSpan Sent, TimeSpan Answered, List<Keyspace> Meanwhile, List<Keyspace> After);
}
