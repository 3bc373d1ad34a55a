using System.Globalization;
using System.Security.Cryptography;
using System.Text.RegularExpressions;

namespace Flotilla.Cli.Backup;

/// <summary>
/// The name of a backup in a folder, such as <c>000003.02-20270104T030000Z-SERIES-RANDOM.flotilla</c>. A chain is a full backup and
/// the incremental ones that build on it. The numbers alone give the order, so a clock that jumps does no harm.
/// </summary>
/// <param name="Text">The whole name.</param>
/// <param name="Chain">Higher than that of all chains in the folder when this one began.</param>
/// <param name="Step">0 for a full backup, otherwise one more than that of the base.</param>
/// <param name="Begun">When the backup began.</param>
/// <param name="Series">Tells the cluster from all others. Its id can't: a successor with the same flags has the same one.</param>
internal sealed partial record BackupName(string Text, int Chain, int Step, DateTimeOffset Begun, string Series)
{
    /// <summary>The most backups in a chain. A restore has a buffer for each.</summary>
    public const int LongestChain = 50;

    private const string TimeFormat = "yyyyMMdd'T'HHmmss'Z'";

    /// <summary>Makes a name that no other backup has.</summary>
    public static BackupName New(int chain, int step, DateTimeOffset begun, string series)
    {
        var time = begun.UtcDateTime.ToString(TimeFormat, CultureInfo.InvariantCulture);
        return Parse($"{chain:000000}.{step:00}-{time}-{series}-{RandomNumberGenerator.GetHexString(6, lowercase: true)}.flotilla")!;
    }

    /// <summary>Null for the name of any other file.</summary>
    public static BackupName? Parse(string text)
    {
        var (parts, plain) = (Pattern().Match(text).Groups, CultureInfo.InvariantCulture);
        return DateTimeOffset.TryParseExact(parts["time"].Value, TimeFormat, plain, DateTimeStyles.AssumeUniversal, out var begun)
            ? new(text, int.Parse(parts["chain"].Value, plain), int.Parse(parts["step"].Value, plain), begun, parts["series"].Value)
            : null;
    }

    [GeneratedRegex(
        @"^(?<chain>[0-9]{6,9})\.(?<step>[0-9]{2})-(?<time>[0-9TZ]{16})-(?<series>[0-9a-f]{16})-[0-9a-f]{6}\.flotilla\z",
        RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex Pattern();
}
