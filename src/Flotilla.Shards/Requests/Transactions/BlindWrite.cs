using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// A short MSET. It is a blind write: neither its effect nor its reply depends on any record. So a gateway can coalesce queued MSETs of the
/// same keys into one transaction, in which only the last MSET runs. The values of the earlier MSETs are passed along for watchers
/// (<see cref="TransactionStep.Overwritten"/>).
/// </summary>
/// <param name="Request">The client's request.</param>
/// <param name="Keys">The keys, which are distinct.</param>
/// <param name="Values">The value for each key.</param>
public sealed record BlindWrite(Command Request, IReadOnlyList<ReadOnlyMemory<byte>> Keys, IReadOnlyList<ReadOnlyMemory<byte>> Values)
{
    /// <summary>The maximum total size of the other requests that are coalesced into one transaction.</summary>
    public const int MaxMergedBytes = 256 << 10;

    /// <summary>Parses a valid request; null if it is not a short MSET, or if it would return an error.</summary>
    public static BlindWrite? Of(in Command request)
    {
        if (request is not { Kind: CommandKind.RedisBatch, WriteIdentity: null, Value.Length: < Record.LongBytes })
        {
            return null;
        }

        if (RedisBatch.FormOf(in request) == BatchForm.Pipeline
            || RedisBatch.Decode(in request) is not { Watched: [], Commands: [({ Name: "mset" }, var arguments)] })
        {
            return null;
        }

        // The arguments are: MSET key value key value ...
        var keys = arguments.Where(static (_, at) => at % 2 == 1).ToArray();
        var values = arguments.Where(static (_, at) => at > 0 && at % 2 == 0).ToArray();
        var isValid = keys.Length == values.Length && values.All(static value => RecordTypes.Of(value.Span) == RecordType.String);
        return isValid && keys.Distinct(SameBytes.Instance).Count() == keys.Length ? new BlindWrite(request, keys, values) : null;
    }

    /// <summary>Whether another MSET names the same keys in the same order.</summary>
    public bool HasKeysOf(BlindWrite? other) => other is not null && Keys.SequenceEqual(other.Keys, SameBytes.Instance);
}
