using Flotilla.Data;
using Flotilla.Redis;
using Flotilla.Shards.Requests.Batches;

namespace Flotilla.Shards.Requests.Transactions;

/// <summary>
/// A short MSET. Its effect and its reply depend on no record. So of several with the same keys that take effect at one moment, only the
/// last must run, and the others are its <see cref="TransactionStep.Overwritten"/> values.
/// </summary>
/// <param name="Request">The client's request.</param>
/// <param name="Keys">Its keys, which all differ.</param>
/// <param name="Values">The value for each key.</param>
public sealed record BlindWrite(Command Request, IReadOnlyList<ReadOnlyMemory<byte>> Keys, IReadOnlyList<ReadOnlyMemory<byte>> Values)
{
    /// <summary>The most bytes of the requests that one transaction carries beside its own.</summary>
    public const int MaxMergedBytes = 256 << 10;

    /// <summary>Reads a valid request; null if it is anything else than such an MSET, or would get an error.</summary>
    public static BlindWrite? Of(in Command request)
    {
        if (request is not { Kind: CommandKind.RedisBatch, WriteIdentity: null, Value.Length: < Record.LongBytes })
        {
            return null;
        }

        if (RedisBatch.Decode(in request) is not { Watched: [], Commands: [({ Name: "mset" }, var arguments)] })
        {
            return null;
        }

        var keys = arguments.Where(static (_, at) => at % 2 == 1).ToArray();
        var values = arguments.Where(static (_, at) => at > 0 && at % 2 == 0).ToArray();
        var isValid = keys.Length == values.Length && values.All(static value => RecordTypes.Of(value.Span) == RecordType.String);
        return isValid && keys.Distinct(SameBytes.Instance).Count() == keys.Length ? new BlindWrite(request, keys, values) : null;
    }

    /// <summary>Whether another one names the same keys in the same order.</summary>
    public bool HasKeysOf(BlindWrite? other) => other is not null && Keys.SequenceEqual(other.Keys, SameBytes.Instance);
}
