using System.Globalization;
using Microsoft.Extensions.Primitives;

namespace Flotilla.Server.Http;

/// <summary>Chooses between the two forms of a record, JSON and its bytes, by <c>Accept</c> (RFC 9110, section 12.5.1).</summary>
internal static class Negotiation
{
    private const string Bytes = "application/octet-stream";
    private const string Json = "application/json";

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

        var (bytes, json) = (QualityOf(Bytes, accept), QualityOf(Json, accept));
        return bytes.Value > json.Value || (bytes.Value == json.Value && bytes.Value > 0 && bytes.Index < json.Index);
    }

    /// <summary>
    /// The quality of a type by the most specific range, and the place of that range, which is the last one if it has a wildcard.
    /// </summary>
    private static (double Value, int Index) QualityOf(string type, StringValues accept)
    {
        var (found, quality, index, at) = (0, 0.0, int.MaxValue, 0);
        foreach (var line in accept)
        {
            foreach (var part in line.AsSpan().Split(','))
            {
                at++;
                var range = line.AsSpan()[part];
                var end = range.IndexOf(';');
                var name = (end < 0 ? range : range[..end]).Trim();
                var rank = name.Equals(type, StringComparison.OrdinalIgnoreCase) ? 3
                    : name.Equals("application/*", StringComparison.OrdinalIgnoreCase) ? 2
                    : name is "*/*" ? 1 : 0;
                if (rank > found)
                {
                    (found, quality, index) = (rank, end < 0 ? 1 : WeightIn(range[end..]), rank == 3 ? at : int.MaxValue);
                }
            }
        }

        return (quality, index);
    }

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
