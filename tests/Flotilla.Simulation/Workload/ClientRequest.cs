using Flotilla.Linearizability;
using Flotilla.Shards.Requests;
using Version = Flotilla.Data.Version;

namespace Flotilla.Simulation.Workload;

/// <summary>The name by which retries of a write take effect once (docs/internals/write-deduplication.md).</summary>
public enum Naming
{
    /// <summary>None: the write is only retried if it was certainly not proposed.</summary>
    Plain,

    /// <summary>A number in a session of the gateway.</summary>
    Session,

    /// <summary>The client's idempotency key.</summary>
    Key,
}

/// <summary>One request of one client, including all its attempts.</summary>
public sealed record ClientRequest(
    int Client,
    OperationKind Kind,
    string Key,
    string? Value,
    long Delta,
    string? ExpectedValue,
    Version Expected,
    bool Recorded,
    long TtlMs,
    long StartUs)
{
    /// <summary>How the write is named.</summary>
    public Naming Naming { get; init; }

    /// <summary>The request's number among those of its client.</summary>
    public int Number { get; init; }

    /// <summary>The atomic batch that the request stands for; null for a single command.</summary>
    public Command? Batch { get; init; }

    /// <summary>The command for a replica. A get has none.</summary>
    public Command ToCommand()
    {
        if (Batch is { } batch)
        {
            return batch;
        }

        var key = Keys.Bytes(Key);
        return Kind switch
        {
            OperationKind.Put => Command.Put(key, Keys.Bytes(Value!), TtlMs),
            OperationKind.Delete => Command.Delete(key),
            OperationKind.CompareAndSwap when Expected.IsNone => Command.PutIfAbsent(key, Keys.Bytes(Value!)),
            OperationKind.CompareAndSwap => Command.CompareAndSwap(key, Expected, Keys.Bytes(Value!)),
            _ => Command.Increment(key, Delta),
        };
    }
}
