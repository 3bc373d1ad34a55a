using System.Buffers;
using System.Buffers.Text;
using System.Globalization;
using System.Text;
using Flotilla.Shards.Requests;

namespace Flotilla.Server.Requests;

/// <summary>
/// Reads the header <c>Idempotency-Key</c> (draft-ietf-httpapi-idempotency-key-header), or the gRPC metadata of that name. The
/// key is a quoted string as in the draft, or a bare token as most clients send it; both name the same key. It may have two
/// parameters: <c>life</c>, the seconds for which the cluster remembers the key, and <c>until</c>, the time after which the write is no
/// longer accepted. A second header, <c>Idempotency-Retry</c>, says that the client repeats a request.
/// </summary>
internal static class IdempotencyHeader
{
    /// <summary>The header with the key.</summary>
    public const string Name = "Idempotency-Key";

    /// <summary>
    /// The header for a repeated request. <c>true</c>: the client has sent the request before and does not know the outcome.
    /// </summary>
    public const string RetryName = "Idempotency-Retry";

    // The characters of a token (RFC 9110, section 5.6.2), and the two more that structured fields allow.
    private static readonly SearchValues<char> TokenChars = SearchValues.Create(
        "!#$%&'*+-.^_`|~:/0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz");

    /// <summary>Reads both headers; a missing one is null. Returns null, or the error for the client.</summary>
    /// <param name="key">The value of <c>Idempotency-Key</c>. Several values are joined by a comma.</param>
    /// <param name="retry">The value of <c>Idempotency-Retry</c>.</param>
    /// <param name="prepares">The request only asks for a key (<c>prepare</c>).</param>
    /// <param name="identity">The identity for the command; null if there is none.</param>
    /// <param name="isRetry">True if the client has sent the request before.</param>
    public static string? TryParse(string? key, string? retry, bool prepares, out WriteIdentity? identity, out bool isRetry)
    {
        identity = prepares ? new WriteIdentity.NameWanted() : null;
        isRetry = retry is not null;
        if (key is null)
        {
            return isRetry ? $"{RetryName} must be sent with the {Name} of the first request." : null;
        }

        if (prepares)
        {
            return $"Leave out the {Name}: prepare issues one.";
        }

        if (isRetry && !retry.AsSpan().Trim().Equals("true", StringComparison.OrdinalIgnoreCase))
        {
            return $"{RetryName} must be true, or be left out.";
        }

        var unparsed = key.AsSpan().Trim();
        if (TakeKey(ref unparsed) is not { Length: > 0 and <= WriteIdentity.ByKey.MaxKeyBytes } bytes)
        {
            return $"{Name} must be one key of 1 to {WriteIdentity.ByKey.MaxKeyBytes} characters: in quotes, {Name}: "
                + "\"8e03978e-40d5\" "
                + "(ASCII, with \\\" and \\\\ for a quote and a backslash), or bare, of letters, digits and !#$%&'*+-.^_`|~:/.";
        }

        if (!TryTakeParameter(ref unparsed, "life", MaxLifeSeconds, out var lifeSeconds)
            || !TryTakeParameter(ref unparsed, "until", MaxUntilMs, out var untilMs)
            || !unparsed.IsEmpty)
        {
            return $"{Name} may be followed by ;life=SECONDS, a whole number from 1 to {MaxLifeSeconds}, "
                + "then by ;until=MILLISECONDS since 1970, and by nothing else.";
        }

        identity = new WriteIdentity.ByKey(bytes, new KeyTerms(lifeSeconds * 1000, 0), untilMs);
        return null;
    }

    /// <summary>
    /// Gives each write of a batch its own key: the batch's key, a slash, and the index of the write. So a single write can also
    /// be repeated. Returns null, or the error for the client.
    /// </summary>
    /// <param name="identity">The key from <see cref="TryParse"/>.</param>
    /// <param name="commands">The commands; gets need no key.</param>
    /// <param name="indexes">The index of each command.</param>
    public static string? NameAll(WriteIdentity? identity, Span<Command> commands, ReadOnlySpan<int> indexes)
    {
        if (identity is not WriteIdentity.ByKey batch)
        {
            return null;
        }

        if (batch.Key.Length > MaxBatchKeyBytes)
        {
            return $"The {Name} of a batch has at most {MaxBatchKeyBytes} characters.";
        }

        Span<byte> key = stackalloc byte[WriteIdentity.ByKey.MaxKeyBytes];
        batch.Key.Span.CopyTo(key);
        key[batch.Key.Length] = (byte)'/';
        var indexStart = batch.Key.Length + 1;
        for (var i = 0; i < commands.Length; i++)
        {
            if (commands[i].Kind != CommandKind.Get)
            {
                _ = Utf8Formatter.TryFormat(indexes[i], key[indexStart..], out var digits);
                commands[i] = commands[i] with { WriteIdentity = batch with { Key = key[..(indexStart + digits)].ToArray() } };
            }
        }

        return null;
    }

    // Leaves space for a slash and the highest index, 9999.
    private const int MaxBatchKeyBytes = WriteIdentity.ByKey.MaxKeyBytes - 5;
    private const long MaxLifeSeconds = 3_153_600_000; // 100 years.
    private const long MaxUntilMs = long.MaxValue / 2;

    // Removes the key, bare or in quotes, from the start of the text, and returns it without escapes. Null if a quoted key is malformed.
    private static byte[]? TakeKey(ref ReadOnlySpan<char> unparsed)
    {
        if (!unparsed.StartsWith("\""))
        {
            var end = unparsed.IndexOfAnyExcept(TokenChars);
            var token = end < 0 ? unparsed : unparsed[..end];
            unparsed = unparsed[token.Length..];
            return Encoding.ASCII.GetBytes(token.ToArray());
        }

        var key = new List<byte>();
        for (var i = 1; i < unparsed.Length; i++)
        {
            var c = unparsed[i];
            switch (c)
            {
                case '"':
                    unparsed = unparsed[(i + 1)..];
                    return [.. key];
                case '\\' when i + 1 < unparsed.Length && unparsed[i + 1] is '"' or '\\':
                    i++; // Skip the backslash, and take the escaped character.
                    c = unparsed[i];
                    break;
                case '\\' or < ' ' or > '~':
                    return null;
                default:
                    break;
            }

            key.Add((byte)c);
        }

        return null;
    }

    /// <summary>
    /// Parses the optional parameter <c>;name=NUMBER</c> at the start of the text, and removes it. If the parameter is absent, the number
    /// is 0 and the result is true. False if the number is not between 1 and <paramref name="max"/>.
    /// </summary>
    private static bool TryTakeParameter(ref ReadOnlySpan<char> unparsed, string name, long max, out long number)
    {
        number = 0;
        unparsed = unparsed.TrimStart();
        if (unparsed.IsEmpty || unparsed[0] != ';')
        {
            return true;
        }

        var parameter = unparsed[1..].TrimStart();
        if (!parameter.StartsWith(name, StringComparison.Ordinal) || !parameter[name.Length..].StartsWith("="))
        {
            return true;
        }

        var digits = parameter[(name.Length + 1)..];
        var end = digits.IndexOfAnyExceptInRange('0', '9');
        end = end < 0 ? digits.Length : end;
        unparsed = digits[end..].TrimStart();
        return long.TryParse(digits[..end], NumberStyles.None, CultureInfo.InvariantCulture, out number) && number > 0 && number <= max;
    }
}
