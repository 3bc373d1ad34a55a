using Flotilla.Node;
using Flotilla.Shards.Requests;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Server.Requests;

/// <summary>The mode and consistency of an answer, the same in HTTP and gRPC.</summary>
/// <param name="Mode">The shard's mode, or the modes of several shards (<c>raft, async</c>); null if this process does not know it.</param>
/// <param name="Consistency"><c>linearizable</c> or <c>stale</c>; null for an error, which has no data.</param>
internal readonly record struct Guarantees(string? Mode, string? Consistency)
{
    /// <summary>For an answer about one record.</summary>
    public static Guarantees Of(in Answer answer) => new(
        answer.Mode is { } mode ? ShardModes.NameOf(mode) : null,
        answer.Result.Code is ResultCode.Ok or ResultCode.NotFound or ResultCode.VersionMismatch ? NameOf(answer.IsStale) : null);

    /// <summary>For the answers to a batch: all modes, and <c>stale</c> if one of them is.</summary>
    public static Guarantees Of(Answer[] answers)
    {
        var modeBits = 0; // A set of modes, with one bit for each.
        string? consistency = null;
        foreach (ref readonly var answer in answers.AsSpan())
        {
            if (answer.Mode is { } mode)
            {
                modeBits |= 1 << (int)mode;
            }

            // The first answer with a consistency sets it, and a stale answer overrides it. Errors have none.
            if (answer.IsStale || consistency is null)
            {
                consistency = Of(answer).Consistency ?? consistency;
            }
        }

        var names = Enumerable.Range(0, 32)
            .Where(mode => (modeBits & (1 << mode)) != 0)
            .Select(static mode => ShardModes.NameOf((ShardMode)mode));
        return new Guarantees(modeBits == 0 ? null : string.Join(", ", names), consistency);
    }

    /// <summary>For an answer about several records.</summary>
    public static Guarantees Of(ScanAnswer answer) => new(
        answer.Modes.Count > 0 ? string.Join(", ", answer.Modes.Select(ShardModes.NameOf)) : null,
        answer.Code == ResultCode.Ok ? NameOf(answer.IsStale) : null);

    private static string NameOf(bool isStale) => isStale ? "stale" : "linearizable";
}
