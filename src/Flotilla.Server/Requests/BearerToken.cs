namespace Flotilla.Server.Requests;

/// <summary>The token in the header <c>Authorization: Bearer TOKEN</c> (RFC 6750), or in the gRPC metadata of that name.</summary>
internal static class BearerToken
{
    private const string Scheme = "Bearer ";

    /// <summary>The header's token, as part of its text. Null without a header; empty if it has no token.</summary>
    public static ReadOnlyMemory<char>? Of(string? header)
    {
        if (string.IsNullOrEmpty(header))
        {
            return null;
        }

        return header.StartsWith(Scheme, StringComparison.OrdinalIgnoreCase)
            ? header.AsMemory(Scheme.Length).Trim()
            : ReadOnlyMemory<char>.Empty;
    }
}
