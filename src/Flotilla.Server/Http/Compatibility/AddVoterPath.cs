namespace Flotilla.Server.Http.Compatibility;

/// <summary><c>/AddVoter/{address}/{id}</c> of <c>kvserver</c>. It is <c>/raft/join</c> with the two fields in the path.</summary>
internal static class AddVoterPath
{
    /// <summary>Reads the node's address and name. Returns what is wrong with the path, or null.</summary>
    public static string? Read(string path, out string? address, out string? node)
    {
        (address, node) = (null, null);
        var rest = path["/AddVoter/".Length..];
        var slash = rest.LastIndexOf('/');
        if (slash <= 0 || slash == rest.Length - 1)
        {
            return "The path is /AddVoter/HOST:RPC/ID.";
        }

        (address, node) = (Uri.UnescapeDataString(rest[..slash]), Uri.UnescapeDataString(rest[(slash + 1)..]));
        return null;
    }
}
