using System.Globalization;

namespace Flotilla.Contracts.Http;

/// <summary>
/// A data transfer that a shard's leader has been sending for more than a second: either a replica to a node, or slots to another shard.
/// </summary>
/// <param name="To">The receiver in words, such as "node n4" or "shard 5".</param>
/// <param name="Bytes">The number of bytes transferred so far.</param>
/// <param name="BytesTotal">The approximate total number of bytes.</param>
/// <param name="BytesPerSecond">The transfer rate over the last ten seconds.</param>
public sealed record TransferDocument(string To, long Bytes, long BytesTotal, long BytesPerSecond)
{
    private const double MiB = 1 << 20;

    /// <summary>Gets the estimated number of seconds remaining at the current rate; null while the transfer is stalled.</summary>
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

    /// <summary>Returns a human-readable description of the progress.</summary>
    public override string ToString()
    {
        var outlook = SecondsLeft is null ? "and waits" : $"{RateText}, {LeftText} left";
        return $"{To} has {DoneText}, {outlook}";
    }
}
