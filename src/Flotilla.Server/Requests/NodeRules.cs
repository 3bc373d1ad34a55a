using Flotilla.Contracts;
using Flotilla.Shards;

namespace Flotilla.Server.Requests;

/// <summary>Validates node names and addresses, and provides the error messages for clients.</summary>
internal static class NodeRules
{
    private const int MaxAddressChars = 250;

    /// <summary>What is wrong with a node's name; null if nothing is.</summary>
    public static string? NameRefusal(string name) =>
        Genesis.IsNodeId(name) ? null
            : $"'{name}' is not a valid node name: use 1 to 64 visible ASCII characters other than , = / and quotes.";

    /// <summary>Reads a node's RPC address. Returns what is wrong with it, or null.</summary>
    /// <param name="text">The address.</param>
    /// <param name="field">The name of its field, for the message.</param>
    /// <param name="address">The address.</param>
    public static string? ReadAddress(string text, string field, out HostPort address)
    {
        var isAddress = HostPort.TryParse(text, out address, out var parseError);
        if (isAddress && text.Length <= MaxAddressChars)
        {
            return null;
        }

        var reason = isAddress ? "it is too long" : parseError;
        return $"\"{field}\" must be HOST:PORT, the RPC address of the node: {reason}.";
    }
}
