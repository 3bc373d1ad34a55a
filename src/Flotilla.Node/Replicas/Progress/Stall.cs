using Flotilla.Machines.Disk;

namespace Flotilla.Node.Replicas.Progress;

/// <summary>Why a part of the node makes no progress.</summary>
/// <param name="Cause">The cause and the remedy, for operators and clients.</param>
/// <param name="LacksSpace">The cause is a full disk or a quota.</param>
internal sealed record Stall(string Cause, bool LacksSpace = false)
{
    /// <summary>Some work fails again and again.</summary>
    /// <param name="what">The work, to begin a sentence with: "writing a checkpoint".</param>
    /// <param name="failure">Its last failure.</param>
    public static Stall Fails(string what, Exception failure) =>
        new($"{what} fails: {NoSpace.ReasonOf(failure).TrimEnd('.')}", NoSpace.IsLackOfSpace(failure));

    /// <summary>Some work gets no answer from the disk.</summary>
    /// <param name="what">The work, to begin a sentence with.</param>
    public static Stall Hangs(string what) => new($"{what} hangs. Check that disk");
}
