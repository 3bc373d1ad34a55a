using System.Globalization;
using System.Security.Cryptography;
using System.Text.RegularExpressions;

namespace Flotilla.Backup.Folders;

/// <summary>
/// The name of a backup in a folder, such as <c>000003.02-20270104T030000Z-SERIES-RANDOM.flotilla</c>. A chain is a full backup and
/// the incremental ones that build on it. The numbers alone give the order, so a clock that jumps does no harm.
/// </summary>
/// <param name="Text">The whole name.</param>
/// <param name="Chain">The chain's number, which is higher than that of every chain in the folder when this one began.</param>
/// <param name="Step">0 for a full backup, otherwise one more than the step of the base.</param>
/// <param name="Begun">When the backup began.</param>
/// <param name="Series">
/// Identifies the cluster. The cluster ID can't do that, because a new cluster that is started with the same flags gets the same ID.
/// </param>
internal sealed partial record BackupName(string Text, int Chain, int Step, DateTimeOffset Begun, string Series)
{
    /// <summary>The maximum number of backups in a chain. A restore needs a buffer for each.</summary>
    public const int LongestChain = 50;

    private const string TimeFormat = "yyyyMMdd'T'HHmmss'Z'";
    private const int RandomDigits = 6;
    private const string Extension = ".flotilla";

    /// <summary>The ID by which a cluster remembers a backup: the start time and the random part, as 16 hexadecimal digits.</summary>
    public string Id => $"{Begun.ToUnixTimeSeconds():x10}{RandomPart}";

    /// <summary>The random digits at the end of the name, before the extension.</summary>
    private string RandomPart => Text[..^Extension.Length][^RandomDigits..];

    /// <summary>Generates a new <see cref="Id"/> for a backup that begins at the given time.</summary>
    public static string NewId(DateTimeOffset begun) =>
        $"{begun.ToUnixTimeSeconds():x10}{RandomNumberGenerator.GetHexString(RandomDigits, lowercase: true)}";

    /// <summary>When the backup with an <see cref="Id"/> began, in milliseconds since the Unix epoch.</summary>
    public static long BegunMsOf(string id) => Convert.ToInt64(id[..^RandomDigits], 16) * 1000;

    /// <summary>Builds the name of a backup from its place in a chain, its <see cref="Id"/> and its series.</summary>
    public static BackupName Of(int chain, int step, string id, string series)
    {
        var time = DateTimeOffset.FromUnixTimeMilliseconds(BegunMsOf(id)).ToString(TimeFormat, CultureInfo.InvariantCulture);
        return Parse($"{chain:000000}.{step:00}-{time}-{series}-{id[^RandomDigits..]}{Extension}")!;
    }

    /// <summary>Parses a file name. Returns null if it is not the name of a backup.</summary>
    public static BackupName? Parse(string text)
    {
        // If the pattern does not match, the time is empty, and can't be parsed.
        var parts = Pattern().Match(text).Groups;
        var invariant = CultureInfo.InvariantCulture;
        if (!DateTimeOffset.TryParseExact(parts["time"].Value, TimeFormat, invariant, DateTimeStyles.AssumeUniversal, out var begun))
        {
            return null;
        }

        var chain = int.Parse(parts["chain"].Value, invariant);
        var step = int.Parse(parts["step"].Value, invariant);
        return new(text, chain, step, begun, parts["series"].Value);
    }

    [GeneratedRegex(
        @"^(?<chain>[0-9]{6,9})\.(?<step>[0-9]{2})-(?<time>[0-9TZ]{16})-(?<series>[0-9a-f]{16})-[0-9a-f]{6}\.flotilla\z",
        RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex Pattern();
}
