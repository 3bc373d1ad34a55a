using System.Buffers;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Contracts.Queues;
using Flotilla.Data;

namespace Flotilla.Server.Redis.Commands;

/// <summary>
/// Recognizes the records of .NET applications that a flush must not delete: job queues, locks and Data Protection keys. These applications
/// never chose a Redis database, and each can have its own key prefix, so the records are recognized by their form.
/// </summary>
internal static class ApplicationRecords
{
    private const int GuidDigits = 32;

    private static readonly SearchValues<byte> HexDigits = SearchValues.Create("0123456789abcdef"u8);

    /// <summary>What a record belongs to, as a message names it; null for all other records.</summary>
    /// <param name="record">The record, with at least the first 16 bytes of its value.</param>
    public static string? KindOf(in Record record)
    {
        if (IsDataProtectionKey(in record))
        {
            return "the Data Protection keys";
        }

        // The keys of queues and locks have a hash tag and a slash. Most other keys need not be converted to text.
        if (!record.Key.Span.Contains((byte)'}') || !record.Key.Span.Contains((byte)'/'))
        {
            return null;
        }

        var key = Encoding.UTF8.GetString(record.Key.Span);
        if (QueueKeys.OfKey(key) is { } queue && (queue.JobOf(key) is not null || queue.IsKeyOfId(key)))
        {
            return "a job queue";
        }

        return LockKeys.IsKey(key) ? "a lock" : null;
    }

    // FlotillaKeyRepository stores each XML element under a key that ends with a GUID.
    private static bool IsDataProtectionKey(in Record record)
    {
        var key = record.Key.Span;
        var isElement = record.Value.Span.StartsWith("<key id="u8) || record.Value.Span.StartsWith("<revocation "u8);
        return isElement && key.Length >= GuidDigits && !key[^GuidDigits..].ContainsAnyExcept(HexDigits);
    }
}
