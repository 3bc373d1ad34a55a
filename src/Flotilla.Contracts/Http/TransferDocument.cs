using System.Globalization;

namespace Flotilla.Contracts.Http;

/// <summary>Records that a shard's leader has been sending for over a second: a replica to a node, or slots to another shard.</summary>
/// <param name="To">The receiver in words: "node n4" or "shard 5".</param>
/// <param name="Bytes">The part that is done.</param>
/// <param name="BytesTotal">About the whole.</param>
/// <param name="BytesPerSecond">The rate of the last ten seconds.</param>
public sealed record TransferDocument(string To, long Bytes, long BytesTotal, long BytesPerSecond)
{
    private const double MiB = 1 << 20;

    /// <summary>The time for the rest at that rate; absent while the transfer stands still.</summary>
    public long? SecondsLeft => BytesPerSecond > 0 ? (long)Math.Ceiling((double)(BytesTotal - Bytes) / BytesPerSecond) : null;

    internal string DoneText => string.Create(CultureInfo.InvariantCulture, $"{Bytes / MiB:0.0} of {BytesTotal / MiB:0.0} MiB");

    internal string RateText => string.Create(CultureInfo.InvariantCulture, $"{BytesPerSecond / MiB:0.0} MiB/s");

    internal string LeftText => SecondsLeft switch
    {
        null => "-",
        < 120 => $"{SecondsLeft} s",
        < 7200 => $"{SecondsLeft / 60} min",
        _ => $"{SecondsLeft / 3600} h",
    };

    /// <summary>The progress in words, for operators.</summary>
    public override string ToString() => $"{To} has {DoneText}, {(SecondsLeft is null ? "and waits" : $"{RateText}, {LeftText} left")}";
}
