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
    private const string AlternativeNames = "2.5.29.17";
    private static readonly Asn1Tag Uri = new(TagClass.ContextSpecific, 6); // RFC 5280, section 4.2.1.6

    /// <summary>Returns the identity in a certificate, or null if it has none. This method does not validate the certificate.</summary>
    public static Identity? Of(X509Certificate2 certificate)
    {
        ArgumentNullException.ThrowIfNull(certificate);
        if (certificate.Extensions[AlternativeNames] is not { } extension)
        {
            return null;
        }

        var names = new AsnReader(extension.RawData, AsnEncodingRules.DER).ReadSequence();
        while (names.HasData)
        {
            if (names.PeekTag() != Uri)
            {
                names.ReadEncodedValue();
            }
            else if (TryParse(names.ReadCharacterString(UniversalTagNumber.IA5String, Uri), out var identity))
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
        IdentityKind? kind = colon < 0 || colon == text.Length - 1 ? null : text[..colon] switch
        {
            "user" => IdentityKind.User,
            "node" => IdentityKind.Node,
            "router" => IdentityKind.Router,
            _ => null,
        };
        identity = kind is { } known ? new Identity(known, System.Uri.UnescapeDataString(text[(colon + 1)..])) : default;
        return kind is not null;
    }

    /// <summary>Returns the identity as a URI, such as <c>user:ann</c>.</summary>
    public override string ToString() => $"{Kind switch
    {
        IdentityKind.Node => "node",
        IdentityKind.Router => "router",
        _ => "user",
    }}:{System.Uri.EscapeDataString(Name)}";
}
