using System.Net;
using System.Text;
using System.Text.Unicode;
using Flotilla.Contracts.Http;
using Flotilla.Node.Access;
using Flotilla.Topology;

namespace Flotilla.Server.Insight;

/// <summary>
/// Prepares keys and client names for diagnostic reports, such as the slow log and the hot keys. Clients choose these texts, so long ones
/// are truncated to bound the memory of the reports.
/// </summary>
internal static class Shown
{
    /// <summary>The bytes of a key that are kept.</summary>
    public const int KeyBytes = 200;

    private const int NameChars = 64;

    /// <summary>Copies a key. A long key is truncated and ends with a hash, so that it still differs from other keys.</summary>
    public static byte[] Cut(ReadOnlySpan<byte> key)
    {
        if (key.Length <= KeyBytes)
        {
            return key.ToArray();
        }

        var hash = new StableHash(0);
        hash.Add(key);

        // Cut before the character that contains the first excess byte, so that a UTF-8 key stays valid UTF-8.
        var withExcessByte = key[..(KeyBytes + 1)];
        _ = Rune.DecodeLastFromUtf8(withExcessByte, out _, out var lastCharacterBytes);
        return [.. withExcessByte[..^lastCharacterBytes], .. Encoding.UTF8.GetBytes($"…{(uint)hash.Value:x8}")];
    }

    /// <summary>The beginning of a name; null for none.</summary>
    public static string? Name(string? name)
    {
        if (string.IsNullOrEmpty(name))
        {
            return null;
        }

        if (name.Length <= NameChars)
        {
            return name;
        }

        var splitsSurrogatePair = char.IsLowSurrogate(name[NameChars]);
        return $"{name.AsSpan(0, splitsSurrogatePair ? NameChars - 1 : NameChars)}…";
    }

    /// <summary>A key as text; null if it is empty or not UTF-8.</summary>
    public static string? Text(ReadOnlySpan<byte> key) => !key.IsEmpty && Utf8.IsValid(key) ? Encoding.UTF8.GetString(key) : null;

    /// <summary>A key as base64; null if it is UTF-8.</summary>
    public static string? Base64(ReadOnlySpan<byte> key) => Utf8.IsValid(key) ? null : Convert.ToBase64String(key);

    /// <summary>The sender of a request.</summary>
    public static ClientDocument Client(string protocol, IPAddress? address, Caller? caller, string? name, string? forwardedFor)
    {
        var shownAddress = address is { IsIPv4MappedToIPv6: true } ? address.MapToIPv4() : address ?? IPAddress.Any;
        var user = caller?.User?.Name ?? caller?.Identity?.ToString();
        return new(protocol, shownAddress.ToString(), user, Name(name), Name(forwardedFor));
    }
}
