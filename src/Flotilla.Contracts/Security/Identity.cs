using System.Formats.Asn1;
using System.Security.Cryptography.X509Certificates;

namespace Flotilla.Contracts.Security;

/// <summary>The kinds of <see cref="Identity"/>.</summary>
public enum IdentityKind
{
    /// <summary>A user, which is a person or an application.</summary>
    User,

    /// <summary>A node of the cluster.</summary>
    Node,

    /// <summary>A router.</summary>
    Router,
}

/// <summary>
/// The user, node or router that a certificate or token authenticates. A certificate contains the identity as a URI in its subject
/// alternative names, such as <c>user:ann</c>, <c>node:n1</c> or <c>router:r1</c>.
/// </summary>
/// <param name="Kind">Whether the identity is a user, a node or a router.</param>
/// <param name="Name">The name of the user, node or router.</param>
public readonly record struct Identity(IdentityKind Kind, string Name)
{
    private const string AlternativeNamesOid = "2.5.29.17";
    private static readonly Asn1Tag UriTag = new(TagClass.ContextSpecific, 6); // RFC 5280, section 4.2.1.6

    /// <summary>Returns the identity in a certificate, or null if it has none. This method does not validate the certificate.</summary>
    public static Identity? Of(X509Certificate2 certificate)
    {
        ArgumentNullException.ThrowIfNull(certificate);
        if (certificate.Extensions[AlternativeNamesOid] is not { } extension)
        {
            return null;
        }

        var names = new AsnReader(extension.RawData, AsnEncodingRules.DER).ReadSequence();
        while (names.HasData)
        {
            if (names.PeekTag() != UriTag)
            {
                names.ReadEncodedValue(); // Skips another kind of name, such as a host name.
            }
            else if (TryParse(names.ReadCharacterString(UniversalTagNumber.IA5String, UriTag), out var identity))
            {
                return identity;
            }
        }

        return null;
    }

    /// <summary>
    /// Tries to parse an identity such as <c>user:ann</c>, <c>node:n1</c> or <c>router:r1</c>. Returns false if the text is not valid.
    /// </summary>
    public static bool TryParse(string text, out Identity identity)
    {
        ArgumentNullException.ThrowIfNull(text);
        var colon = text.IndexOf(':', StringComparison.Ordinal);
        identity = default;
        var hasName = colon >= 0 && colon < text.Length - 1;
        if (!hasName || KindOf(text[..colon]) is not { } kind)
        {
            return false;
        }

        identity = new Identity(kind, Uri.UnescapeDataString(text[(colon + 1)..]));
        return true;
    }

    /// <summary>Returns the identity as a URI, such as <c>user:ann</c>.</summary>
    public override string ToString() => $"{SchemeOf(Kind)}:{Uri.EscapeDataString(Name)}";

    private static IdentityKind? KindOf(string scheme) => scheme switch
    {
        "user" => IdentityKind.User,
        "node" => IdentityKind.Node,
        "router" => IdentityKind.Router,
        _ => null,
    };

    private static string SchemeOf(IdentityKind kind) => kind switch
    {
        IdentityKind.Node => "node",
        IdentityKind.Router => "router",
        _ => "user",
    };
}
