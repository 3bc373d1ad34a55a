using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Node;

/// <summary>A move of slots, as the source or the target shard sees it.</summary>
/// <param name="Other">The other shard.</param>
/// <param name="IsIncoming">The slots come to the shard that reports the move.</param>
/// <param name="Stage">The step: <c>offering</c>, <c>comparing</c>, <c>staging</c>, <c>catching-up</c>, <c>prepared</c>,
/// <c>frozen</c>, <c>ending</c>.</param>
/// <param name="Slots">How many slots move; 0 once the move's outcome is decided.</param>
/// <param name="Records">Records that the source's scan has passed, or that the target has staged.</param>
/// <param name="RecordsTotal">Records to move, about; 0 if not known.</param>
/// <param name="Bytes">Bytes that the present leader has sent; 0 at the target.</param>
/// <param name="BeganMs">The shard's log time at the beginning of the move, in milliseconds since the Unix epoch; 0 if not known.</param>
public sealed record MoveSummary(
    ShardId Other,
    bool IsIncoming,
    string Stage,
    int Slots,
    long Records,
    long RecordsTotal,
    long Bytes,
    long BeganMs)
{
    /// <summary>All stages, in the order in which a move goes through them.</summary>
    public static IReadOnlyList<string> Stages { get; } =
        ["offering", "comparing", "staging", "catching-up", "prepared", "frozen", "ending"];

    /// <summary>Converts the moves that a shard has published through gossip.</summary>
    internal static IReadOnlyList<MoveSummary> Of(IReadOnlyCollection<MoveProgress> outgoing, IReadOnlyCollection<MoveProgress> incoming) =>
        outgoing.Count + incoming.Count == 0
            ? []
            : [.. outgoing.Select(static m => Of(m, isIncoming: false)), .. incoming.Select(static m => Of(m, isIncoming: true))];

    private static MoveSummary Of(MoveProgress move, bool isIncoming) => new(
        move.Other.Shard,
        isIncoming,
        NameOf(move.Phase),
        move.Slots,
        ClampToLong(move.RecordsDone),
        ClampToLong(move.RecordsTotal),
        ClampToLong(move.Bytes),
        ClampToLong(move.BeganMs));

    private static string NameOf(MovePhase phase) => phase switch
    {
        MovePhase.Offering => "offering",
        MovePhase.Comparing => "comparing",
        MovePhase.Staging => "staging",
        MovePhase.CatchingUp => "catching-up",
        MovePhase.Prepared => "prepared",
        MovePhase.Frozen => "frozen",
        _ => "ending",
    };

    // Another node sent the number, so it may be of any size.
    private static long ClampToLong(ulong reported) => (long)Math.Min(reported, long.MaxValue);
}
