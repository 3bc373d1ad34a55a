namespace Flotilla.Cli.FromRedis;

/// <summary>Result of <c>flotilla copy-redis</c>.</summary>
/// <param name="Copied">Keys stored in this run. With <c>--follow</c>, a key counts each time that it is stored.</param>
/// <param name="Deleted">Records deleted because Redis does not have them.</param>
/// <param name="Compared">Keys of Redis that were compared.</param>
/// <param name="Differences">How Flotilla differs from Redis.</param>
/// <param name="NotCopied">What Flotilla can't hold.</param>
/// <param name="Verdict">The result of <c>--follow</c>; null without that flag.</param>
internal sealed record CopyReport(
    long Copied, long Deleted, long Compared, IReadOnlyList<Finding> Differences, IReadOnlyList<Finding> NotCopied,
    SwitchVerdict? Verdict = null)
{
    /// <summary>The commands and settings that Redis uses and Flotilla lacks.</summary>
    public IReadOnlyList<string> Warnings { get; init; } = [];
}

/// <summary>Whether applications can switch from Redis to Flotilla without losing a write.</summary>
/// <param name="Safe">True if they can, apart from the keys that can't be copied.</param>
/// <param name="Conclusive">False if Redis was still being written, or if a change may have been missed.</param>
/// <param name="Reason">The explanation, for people.</param>
internal sealed record SwitchVerdict(bool Safe, bool Conclusive, string Reason);
