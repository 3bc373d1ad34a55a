using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Results;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Shards.State.Moves;

/// <summary>
/// Checksums of 128 bits (<see cref="Digest128"/>) with which the target of a slot move verifies that it has exactly the source's records
/// and sessions. Idempotency keys are not covered.
/// <para>A slot's digest is the sum of its records' digests, modulo 2^128. So a change of a record only costs a digest of that record, and
/// the order does not matter. Two different contents have equal sums by chance once in 2^128. Digests detect loss, damage and mistakes.
/// They protect neither side from the other: the function is public, and members of a cluster trust each other.</para>
/// </summary>
internal static class ItemDigest
{
    // Each digest begins with a tag, so that items of different kinds have different digests.
    private const ulong RecordTag = 1;
    private const ulong SessionTag = 3;
    private const ulong ResultTag = 4;
    private const ulong MoveTag = 5;

    /// <summary>The digest of a record.</summary>
    public static UInt128 OfRecord(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
    {
        var digest = Digest128.Begin();
        digest.Add(RecordTag);
        digest.Add(key);
        digest.Add(value);
        Add(ref digest, version);
        digest.Add((ulong)expiresAtMs);
        return digest.Finish();
    }

    /// <summary>The digest of a session without its results.</summary>
    public static UInt128 OfSession(CopiedSession session)
    {
        var digest = Digest128.Begin();
        digest.Add(SessionTag);
        Add(ref digest, session);
        digest.Add((ulong)session.Terms.IdleMs);
        digest.Add((uint)session.Terms.Window);
        digest.Add((uint)session.Terms.MaxSessions);
        digest.Add((uint)session.Terms.MaxResults);
        digest.Add((ulong)session.LastUsedMs);
        digest.Add(session.Mark);
        return digest.Finish();
    }

    /// <summary>The digest of one result of a session.</summary>
    public static UInt128 OfResult(CopiedSession session, in RecordedResult result)
    {
        var digest = Digest128.Begin();
        digest.Add(ResultTag);
        Add(ref digest, session);
        digest.Add(result.Sequence);
        digest.Add(((ulong)result.Slot.Value << 8) | (byte)result.Code);
        Add(ref digest, result.Version);
        digest.Add(result.Value);
        return digest.Finish();
    }

    /// <summary>
    /// The digest of a move: its slots in order, with their epochs at the source and their digests, the sum of the
    /// sessions, and the log time at the Freeze.
    /// </summary>
    public static UInt128 OfMove(SlotEpochs slots, ReadOnlySpan<UInt128> bySlot, UInt128 sessions, long logTimeMs)
    {
        var digest = Digest128.Begin();
        digest.Add(MoveTag);
        var index = 0;
        foreach (var (slot, epoch) in slots.Entries())
        {
            digest.Add(((ulong)slot.Value << 32) | epoch.Value);
            digest.Add((ulong)(bySlot[index] >> 64));
            digest.Add((ulong)bySlot[index]);
            index++;
        }

        digest.Add((ulong)(sessions >> 64));
        digest.Add((ulong)sessions);
        digest.Add((ulong)logTimeMs);
        return digest.Finish();
    }

    private static void Add(ref Digest128 digest, CopiedSession session)
    {
        digest.Add((uint)session.Lineage);
        digest.Add(session.Origin.Value);
        digest.Add(session.Id.Index.Value);
        digest.Add(session.Id.Offset);
    }

    private static void Add(ref Digest128 digest, Version version)
    {
        digest.Add(((ulong)version.SlotEpoch << 32) | version.ModeEpoch);
        digest.Add(version.Counter);
        digest.Add(version.Sub);
    }
}
