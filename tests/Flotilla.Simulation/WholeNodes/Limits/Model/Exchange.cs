using Flotilla.Linearizability;

namespace Flotilla.Simulation.WholeNodes.Limits.Model;

/// <summary>A request with its last reply, which is null if the connection broke.</summary>
internal sealed record Exchange(Request Request, string? Reply)
{
    /// <summary>The limits that Redis does not have, each with some words of its error.</summary>
    private static readonly (string Name, string Words)[] Limits =
    [
        ("a key or value", "a key has 1 to"),
        ("a key or value in a script", "a key has up to"),
        ("a growing value", "exceeds maximum allowed size"),
        ("a command", "a command may handle"),
        ("a transaction's writes", "it would write more than"),
        ("a transaction's steps", "its commands would take more than"),
        ("a prepared part", "it spans shards"),
        ("a script's writes", "its writes exceed the limit"),
        ("a listed database", "10000 keys"),
        ("a reply", "8 MiB"),
    ];

    /// <summary>The limit that has refused the request; null for none.</summary>
    public string? Limit => Limits.Where(limit => IsErrorWith(limit.Words)).Select(static limit => limit.Name).FirstOrDefault();

    /// <summary>Any other error than a refusal counts as a result, which the model must give too.</summary>
    public Outcome Outcome => Reply?.Split(' ', 2)[0] switch
    {
        null or "-UNCERTAIN" => Outcome.Unknown,
        "-TRYAGAIN" or "-CLUSTERDOWN" or "-UNAVAILABLE" or "-NOREPLICAS" or "-OOM" or "-LOADING" or "-EXECABORT" => Outcome.Fail,
        "-ERR" when Limit is not null || IsErrorWith("async") => Outcome.Fail,
        _ => Outcome.Ok,
    };

    /// <summary>The errors of commands that <c>MULTI</c> has not queued. <c>EXEC</c> does not repeat them.</summary>
    public string QueueErrors { get; init; } = "";

    /// <summary>Without the dots that make elements long.</summary>
    public override string ToString() => $"{Request} gets {Reply} {QueueErrors}".Replace("..", "", StringComparison.Ordinal);

    private bool IsErrorWith(string words) => Reply is ['-', ..] && (Reply + QueueErrors).Contains(words, StringComparison.Ordinal);
}
