using System.Buffers.Text;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Flotilla.Node.Access;

/// <summary>
/// What the cluster stores of a token: its SHA-256, which does not help to guess it, since a token has 256 random bits. As text: the hash
/// in base64, and since format level 6 <c>MADE ENDS</c> in seconds since the Unix epoch, 0 for never.
/// </summary>
/// <param name="Hash">The SHA-256 of the token.</param>
/// <param name="Made">When the token was created; null before format level 6.</param>
/// <param name="Ends">When the token expires; null for never.</param>
public sealed record StoredToken(ReadOnlyMemory<byte> Hash, DateTimeOffset? Made, DateTimeOffset? Ends)
{
    /// <summary>The longest text that this release writes: the hash, the two times, and JSON's quotes and comma.</summary>
    internal const int MaxChars = HashChars + (2 * TimeChars) + JsonChars;

    private const int HashChars = 44;
    private const int TimeChars = 12; // Includes the space before the time.
    private const int JsonChars = 3;

    /// <summary>Whether the token has not expired at the given time.</summary>
    public bool IsValidAt(DateTimeOffset now) => Ends is not { } end || now < end;

    /// <summary>The hash of a token.</summary>
    internal static byte[] HashOf(string token) => SHA256.HashData(Encoding.UTF8.GetBytes(token));

    /// <summary>Reads a token; null for one of a later release, which nobody can use here.</summary>
    public static StoredToken? Parse(string text)
    {
        ArgumentNullException.ThrowIfNull(text);
        var parts = text.Split(' ');
        if (parts.Length is not (1 or 3) || !Base64.IsValid(parts[0]))
        {
            return null;
        }

        if (parts.Length == 1)
        {
            return new StoredToken(Convert.FromBase64String(parts[0]), Made: null, Ends: null);
        }

        if (!TryParseTime(parts[1], out var made) || !TryParseTime(parts[2], out var end))
        {
            return null;
        }

        return new StoredToken(Convert.FromBase64String(parts[0]), made, end == DateTimeOffset.UnixEpoch ? null : end);
    }

    /// <summary>The text.</summary>
    public override string ToString() => Made is { } made
        ? $"{Convert.ToBase64String(Hash.Span)} {made.ToUnixTimeSeconds()} {Ends?.ToUnixTimeSeconds() ?? 0}"
        : Convert.ToBase64String(Hash.Span);

    private static bool TryParseTime(string text, out DateTimeOffset time)
    {
        var isTime = long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var seconds)
            && seconds <= DateTimeOffset.MaxValue.ToUnixTimeSeconds();
        time = isTime ? DateTimeOffset.FromUnixTimeSeconds(seconds) : default;
        return isTime;
    }
}
