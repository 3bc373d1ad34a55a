namespace Flotilla.Linearizability;

/// <summary>A Redis command, and what it is in the model of the checker.</summary>
/// <param name="Words">The command; the second word is its key.</param>
/// <param name="Kind">What it does if it takes effect and its reply is lost.</param>
/// <param name="Value">The value that it writes or adds.</param>
/// <param name="Expected">The value that it replaces, if it is a compare-and-swap.</param>
public sealed record RedisCall(string[] Words, OperationKind Kind, string? Value = null, string? Expected = null)
{
    private const string Null = "_";

    public string Key => Words[1];

    public static RedisCall Get(string key) => new(["GET", key], OperationKind.Get);

    /// <summary>A command for a key with unique values. GETSET and GETDEL run at the replicas.</summary>
    public static RedisCall ForRegister(string key, string value, Random random) => random.Next(9) switch
    {
        0 or 1 => new(["SET", key, value], OperationKind.Put, value),
        2 => new(["SET", key, value, "NX"], OperationKind.CompareAndSwap, value),
        3 or 4 => new(["GETSET", key, value], OperationKind.Put, value),
        5 => new([random.Next(2) == 0 ? "DEL" : "GETDEL", key], OperationKind.Delete),
        _ => Get(key),
    };

    /// <summary>A command for a counter. INCRBYFLOAT runs at the replicas.</summary>
    public static RedisCall ForCounter(string key, Random random) => random.Next(3) switch
    {
        0 => new(["INCR", key], OperationKind.Increment),
        1 => new(["INCRBYFLOAT", key, "1"], OperationKind.Increment),
        _ => Get(key),
    };

    /// <summary>A command for a transaction that watches a key, which had this value.</summary>
    public static RedisCall ForWatched(string key, string? read, string value) => read is { Length: < 40 }
        ? new(["APPEND", key, $"+{value}"], OperationKind.CompareAndSwap, $"{read}+{value}", read)
        : new(["SET", key, value], OperationKind.CompareAndSwap, value, read);

    /// <summary>The string or number in a reply; null for none.</summary>
    public static string? TextOf(string reply) => reply == Null ? null : reply[1..];

    /// <summary>What the client knows after a reply; null is a broken connection. Throws for an error that must not occur.</summary>
    public static Outcome OutcomeOf(string? reply) => reply?.Split(' ')[0] switch
    {
        null or "-UNCERTAIN" => Outcome.Unknown,
        "-TRYAGAIN" or "-CLUSTERDOWN" or "-UNAVAILABLE" or "-OOM" or "-MOVED" or "-LOADING" or "-EXECABORT" => Outcome.Fail,
        "-NOREPLICAS" or "-MISCONF" => Outcome.Fail,
        "-ERR" when reply.Contains("cannot count deleted keys", StringComparison.Ordinal) => Outcome.Unknown,
        "-ERR" when reply.Contains("quorum", StringComparison.Ordinal) => Outcome.Fail, // That mode lacks the command.
        ['-', ..] => throw new InvalidOperationException($"An unexpected error: {reply}"),
        _ => Outcome.Ok,
    };

    /// <summary>What a reply says about the key.</summary>
    public Operation[] Tell(string client, long startUs, long endUs, string? reply)
    {
        var reported = new Operation(client, Kind, Key, Value, Expected, startUs, endUs, OutcomeOf(reply), null, null);
        if (reported.Outcome != Outcome.Ok)
        {
            return [reported];
        }

        var text = TextOf(reply!);
        var read = reported with { Kind = OperationKind.Get, Read = text, Found = text is not null };
        return (Words[0], Kind) switch
        {
            ("GET", _) => [read],
            ("GETSET", _) => [reported with { Kind = OperationKind.CompareAndSwap, Expected = text, Found = true }],
            ("GETDEL", _) => [read, reported with { Found = text is not null }], // The model has no delete that returns a value.
            ("DEL", _) => [reported with { Found = text == "1" }],
            (_, OperationKind.CompareAndSwap) => [reported with { Found = text is not null }],
            (_, OperationKind.Increment) => [reported with { Read = text }],
            _ => [reported],
        };
    }

    /// <summary>
    /// Like <c>Tell</c>, for the reply to an EXEC of only this command. A null reply says that nothing was executed, but not why.
    /// </summary>
    public Operation[] TellTransaction(string client, long startUs, long endUs, string? reply) => reply == Null ? []
        : Tell(client, startUs, endUs, reply is ['*', '[', .. var only, ']'] ? only : reply);
}
