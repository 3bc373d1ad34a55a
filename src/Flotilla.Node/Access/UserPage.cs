using System.Collections.Frozen;
using System.Text.Encodings.Web;
using System.Text.Json;

namespace Flotilla.Node.Access;

/// <summary>
/// A part of the cluster's users and their permissions, parsed for lookups. The users are stored as JSON documents of limited size, which
/// are called pages. Immutable and thread-safe.
/// </summary>
internal sealed class UserPage
{
    /// <summary>Space is reserved for this many tokens per user, so that a token can always be rotated before it expires.</summary>
    private const int ReservedTokens = 2;

    // Relaxed escaping is safe, since this JSON is never embedded in HTML. A "+" in a hash must not take six characters.
    private static readonly AccessJson Plain =
        new(new JsonSerializerOptions(AccessJson.Default.Options) { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping });

    private UserPage(AccessDocument document, int bytes)
    {
        Document = document;
        Users = document.Users.DistinctBy(static user => user.Name, StringComparer.Ordinal)
            .ToFrozenDictionary(static user => user.Name, static user => new AccessUser(user), StringComparer.Ordinal);
        HasAdmin = Users.Values.Any(static user => user.Has(PermissionKind.Admin));
        NeededBytes = NeededBytesOf(document, bytes);
    }

    /// <summary>A page without content.</summary>
    public static UserPage Empty { get; } = new(new AccessDocument(), 0);

    /// <summary>The only page before the first change.</summary>
    public static UserPage First { get; } = Of(Write(AccessDocument.First));

    /// <summary>The content.</summary>
    public AccessDocument Document { get; }

    /// <summary>Its users, by name.</summary>
    public FrozenDictionary<string, AccessUser> Users { get; }

    /// <summary>Whether a user in this page has the admin permission.</summary>
    public bool HasAdmin { get; }

    /// <summary>The bytes that the page needs, including the space reserved for the second token of each user.</summary>
    public int NeededBytes { get; }

    /// <summary>The <see cref="NeededBytes"/> of a page whose content has this length.</summary>
    public static int NeededBytesOf(AccessDocument document, int bytes) =>
        bytes + document.Users.Sum(static user => Math.Max(0, ReservedTokens - user.Tokens.Count) * StoredToken.MaxChars);

    /// <summary>Reads a page. One that can't be read is empty.</summary>
    public static UserPage Of(ReadOnlyMemory<byte> content) => new(Read(content), content.Length);

    /// <summary>Reads only the <see cref="Document"/> of a page. One that can't be read is empty.</summary>
    public static AccessDocument Read(ReadOnlyMemory<byte> content)
    {
        try
        {
            return JsonSerializer.Deserialize(content.Span, AccessJson.Default.AccessDocument) ?? new AccessDocument();
        }
        catch (JsonException)
        {
            return new AccessDocument();
        }
    }

    /// <summary>Writes a page.</summary>
    public static byte[] Write(AccessDocument document) => JsonSerializer.SerializeToUtf8Bytes(document, Plain.AccessDocument);
}
