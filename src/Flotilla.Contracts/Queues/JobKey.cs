using System.Buffers;
using System.Globalization;
using Flotilla.Contracts.Http;

namespace Flotilla.Contracts.Queues;

/// <summary>
/// The end of a job's key: <c>STATE/TIME-SERIAL-ATTEMPTS</c>. A job changes its state by moving to another key. The fields have fixed
/// widths, so keys sort by time, and the key does not grow when a worker moves the job.
/// </summary>
/// <param name="State">The job's state.</param>
/// <param name="AtMs">A time of the queue's shard, in Unix milliseconds; see <see cref="JobDocument.AtMs"/>.</param>
/// <param name="Serial">24 hex digits that identify the job for its whole life.</param>
/// <param name="Attempts">How often workers have claimed the job.</param>
internal readonly record struct JobKey(JobState State, long AtMs, string Serial, int Attempts)
{
    /// <summary>The length of <see cref="Serial"/>.</summary>
    public const int SerialLength = 24;

    /// <summary>The highest number of attempts that a key can hold.</summary>
    public const int MaxAttempts = 999;

    private const int TimeLength = 13;
    private const int AttemptsLength = 3;

    // Positions in the text TIME-SERIAL-ATTEMPTS. Each "+ 1" skips a hyphen.
    private const int SerialStart = TimeLength + 1;
    private const int AttemptsStart = SerialStart + SerialLength + 1;
    private const int FieldsLength = AttemptsStart + AttemptsLength;

    private static readonly SearchValues<char> HexDigits = SearchValues.Create("0123456789abcdef");

    /// <summary>The name of a state in keys, routes and commands.</summary>
    public static string NameOf(JobState state) => state switch
    {
        JobState.Waiting => "waiting",
        JobState.Delayed => "delayed",
        JobState.Running => "running",
        _ => "dead",
    };

    /// <summary>The state with this name; null for none.</summary>
    public static JobState? StateOf(ReadOnlySpan<char> name) => name switch
    {
        "waiting" => JobState.Waiting,
        "delayed" => JobState.Delayed,
        "running" => JobState.Running,
        "dead" => JobState.Dead,
        _ => null,
    };

    /// <summary>Whether a text has the form of a <see cref="Serial"/>.</summary>
    public static bool IsSerial(ReadOnlySpan<char> text) => text.Length == SerialLength && !text.ContainsAnyExcept(HexDigits);

    /// <summary>Parses what <see cref="ToString"/> returns. Returns null for any other text.</summary>
    public static JobKey? Parse(ReadOnlySpan<char> text)
    {
        var slash = text.IndexOf('/');
        if (slash < 0 || StateOf(text[..slash]) is not { } state)
        {
            return null;
        }

        var fields = text[(slash + 1)..];
        if (fields.Length != FieldsLength || fields[SerialStart - 1] != '-' || fields[AttemptsStart - 1] != '-')
        {
            return null;
        }

        var serial = fields.Slice(SerialStart, SerialLength);
        if (!IsSerial(serial))
        {
            return null;
        }

        if (!long.TryParse(fields[..TimeLength], NumberStyles.None, CultureInfo.InvariantCulture, out var atMs)
            || !int.TryParse(fields[AttemptsStart..], NumberStyles.None, CultureInfo.InvariantCulture, out var attempts))
        {
            return null;
        }

        return new JobKey(state, atMs, serial.ToString(), attempts);
    }

    /// <inheritdoc/>
    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{NameOf(State)}/{AtMs:D13}-{Serial}-{Attempts:D3}");
}
