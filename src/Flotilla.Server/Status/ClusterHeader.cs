using System.Globalization;
using Flotilla.Node;

namespace Flotilla.Server.Status;

/// <summary>
/// The header in which a process names its cluster when it asks a node by HTTP. Such a request has no handshake, and a node of another
/// cluster may have the same name and address.
/// </summary>
internal static class ClusterHeader
{
    /// <summary>The name of the header.</summary>
    public const string Name = "Flotilla-Cluster";

    /// <summary>The value that a process sends.</summary>
    public static string ValueFor(ClusterStatus status) => status.ClusterId.ToString("x16", CultureInfo.InvariantCulture);
}
