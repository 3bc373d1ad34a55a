using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.Requests.Results;

/// <summary>The stored result of a write that was executed under an idempotency key.</summary>
/// <param name="Name">The digest of the key and the slot (<see cref="Digest128.OfKey"/>).</param>
/// <param name="Digest">The digest of the command, to recognize another command under the same key.</param>
/// <param name="Slot">The slot of the command's own key. The record moves with it.</param>
/// <param name="Code">The result code, which must be one of an execution.</param>
/// <param name="Version">The version in the result.</param>
/// <param name="Number">The number in the result of an increment.</param>
/// <param name="DueMs">The log time at which the key expires; above 0.</param>
internal readonly record struct KeyRecord(UInt128 Name, ulong Digest, Slot Slot, ResultCode Code, Version Version, long? Number, long DueMs)
{
    /// <summary>
    /// The value of a batch's result. For an atomic batch, that is the results of its commands, or the index of the command that failed.
    /// For a Redis batch, it is the replies. Null for other writes.
    /// </summary>
    public byte[]? Batch { get; init; }

    /// <summary>Whether the fields are ones that an executed write could have stored.</summary>
    public bool IsValid =>
        RecordedResult.MayBeKept(Code, valueBytes: 0)
        && DueMs > 0
        && Batch is null or { Length: > 0 and <= AtomicBatch.MaxResultBytesWithVersions }
        && (Number is null || (Code == ResultCode.Ok && Batch is null));

    /// <summary>Adds the record to a hash.</summary>
    public void AddTo(ref StableHash hash)
    {
        hash.Add((ulong)Name);
        hash.Add((ulong)(Name >> 64));
        hash.Add(Digest);
        hash.Add(((ulong)Slot.Value << 16) | ((ulong)Code << 8) | (Number is null ? 0UL : 1UL));
        hash.Add(((ulong)Version.SlotEpoch << 32) | Version.ModeEpoch);
        hash.Add(Version.Counter);
        hash.Add(Version.Sub);
        hash.Add((ulong)Number.GetValueOrDefault());
        hash.Add((ulong)DueMs);
        if (Batch is not null)
        {
            hash.Add(Batch);
        }
    }
}
