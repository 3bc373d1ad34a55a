using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests.Results;

/// <summary>
/// The result of an executed write, stored so that the write is never executed again. Refusals are not stored: they had
/// no effect, and the next attempt may succeed.
/// </summary>
/// <param name="Sequence">The number of the write in its session.</param>
/// <param name="Slot">The slot of the write's key. The result moves with it.</param>
/// <param name="Code">The result code.</param>
/// <param name="Version">The version in the result.</param>
/// <param name="Value">The value in the result; null for none.</param>
internal readonly record struct RecordedResult(ulong Sequence, Slot Slot, ResultCode Code, Data.Version Version, byte[]? Value)
{
    /// <summary>
    /// The usual limit for a stored value, in bytes: the longest result of an atomic batch. Only the replies to Redis batches can be
    /// longer, and only sessions store those in full.
    /// </summary>
    public const int MaxValueBytes = AtomicBatch.MaxResultBytes;

    // The longest value of a write that is not a batch, and of any write before format level 4.
    private const int ShortValueBytes = 64;

    /// <summary>Whether the value is so long that only a batch can have produced it.</summary>
    public bool IsLong => Value?.Length > ShortValueBytes;

    /// <summary>
    /// How much this result counts toward the limit on results: 1 per 64 bytes of value, excluding <see cref="LongBytes"/>.
    /// </summary>
    public int Weight
    {
        get
        {
            var bytes = Math.Min(Value?.Length ?? 0, MaxValueBytes);
            var unitsRoundedUp = (bytes + ShortValueBytes - 1) / ShortValueBytes;
            return Math.Max(1, unitsRoundedUp);
        }
    }

    /// <summary>The bytes of its value beyond <see cref="MaxValueBytes"/>.</summary>
    public int LongBytes => Math.Max(0, (Value?.Length ?? 0) - MaxValueBytes);

    /// <summary>The result as the first attempt got it. The value is a copy.</summary>
    public CommandResult Answer => new(Code, Version, Value?.ToArray());

    /// <summary>The part of a result that is stored.</summary>
    public static RecordedResult Of(ulong sequence, Slot slot, in CommandResult result)
    {
        var value = result.Value;
        return MayBeKept(result.Code, value.Length)
            ? new RecordedResult(sequence, slot, result.Code, result.Version, value.IsEmpty ? null : value.ToArray())
            : throw new InvalidOperationException($"An outcome {result.Code} with {value.Length} bytes is not one of execution.");
    }

    /// <summary>Whether a result comes from an executed write rather than a rejection, and so may be stored.</summary>
    public static bool MayBeKept(ResultCode code, int valueBytes) =>
        code is ResultCode.Ok or ResultCode.NotFound or ResultCode.VersionMismatch or ResultCode.BadRequest
        && valueBytes <= RedisBatch.MaxResultBytes;
}
