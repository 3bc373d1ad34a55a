using System.Globalization;
using Microsoft.Extensions.Primitives;

namespace Flotilla.Server.Http;

/// <summary>Chooses between the two forms of a record, JSON and its bytes, by <c>Accept</c> (RFC 9110, section 12.5.1).</summary>
internal static class Negotiation
{
    private const string Bytes = "application/octet-stream";
    private const string Json = "application/json";

    /// <summary>How closely an entry of <c>Accept</c> names a media type, in ascending order.</summary>
    private enum Specificity
    {
        NoMatch,
        AnyType,
        AnySubtype,
        Exact,
    }

    /// <summary>
    /// True if the client prefers the bytes. Of two types with the same quality, the one that is named first wins; JSON if neither is
    /// named, or if the client accepts neither.
    /// </summary>
    public static bool PrefersBytes(StringValues accept)
    {
        if (accept.Count == 0)
        {
            return false;
        }

        if (accept.Count == 1 && accept[0] is Bytes)
        {
            return true;
        }

        var bytes = QualityOf(Bytes, accept);
        var json = QualityOf(Json, accept);
        if (bytes.Quality > json.Quality)
        {
            return true;
        }

        var areEquallyAccepted = bytes.Quality == json.Quality && bytes.Quality > 0;
        return areEquallyAccepted && bytes.Position < json.Position;
    }

    /// <summary>
    /// Finds the entry of <c>Accept</c> that matches a media type most specifically. Returns the entry's quality (<c>q</c>), or 0 if no
    /// entry matches, and its position in the header, which breaks ties. An entry with a wildcard counts as being in the last position.
    /// </summary>
    private static (double Quality, int Position) QualityOf(string type, StringValues accept)
    {
        var best = Specificity.NoMatch;
        var quality = 0.0;
        var bestPosition = int.MaxValue;
        var position = 0;
        foreach (var line in accept)
        {
            foreach (var part in line.AsSpan().Split(','))
            {
                position++;
                var entry = line.AsSpan()[part];
                var semicolon = entry.IndexOf(';');
                var name = (semicolon < 0 ? entry : entry[..semicolon]).Trim();
                var specificity = SpecificityOf(name, type);
                if (specificity > best)
                {
                    best = specificity;
                    quality = semicolon < 0 ? 1 : WeightIn(entry[semicolon..]);
                    bestPosition = specificity == Specificity.Exact ? position : int.MaxValue;
                }
            }
        }

        return (quality, bestPosition);
    }

    private static Specificity SpecificityOf(ReadOnlySpan<char> name, string type) => name switch
    {
        _ when name.Equals(type, StringComparison.OrdinalIgnoreCase) => Specificity.Exact,
        _ when name.Equals("application/*", StringComparison.OrdinalIgnoreCase) => Specificity.AnySubtype,
        "*/*" => Specificity.AnyType,
        _ => Specificity.NoMatch,
    };

    /// <summary>The parameter <c>q</c>; 1 without a valid one.</summary>
    private static double WeightIn(ReadOnlySpan<char> parameters)
    {
        foreach (var part in parameters.Split(';'))
        {
            var parameter = parameters[part].Trim();
            if (parameter.StartsWith("q=", StringComparison.OrdinalIgnoreCase)
                && double.TryParse(parameter[2..], NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var weight))
            {
                return Math.Min(weight, 1);
            }
        }

        return 1;
    }
}
