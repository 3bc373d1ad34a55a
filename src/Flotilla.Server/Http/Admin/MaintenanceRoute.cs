using System.Globalization;
using Flotilla.Node;

namespace Flotilla.Server.Http.Admin;

/// <summary><c>/raft/maintenance</c> begins or ends the maintenance of one node.</summary>
internal static class MaintenanceRoute
{
    private const int MaxSeconds = 7 * 24 * 3600;

    /// <summary>Parses the fields <c>nodeid</c> and <c>seconds</c>.</summary>
    public static AdminCommand? Parse(AdminForm form)
    {
        var node = form.Node(ShardChoice.All);
        if (!int.TryParse(form["seconds"], NumberStyles.None, CultureInfo.InvariantCulture, out var seconds) || seconds > MaxSeconds)
        {
            return form.Refuse($"\"seconds\" is needed: how long the maintenance lasts, up to {MaxSeconds}, or 0 to end it.");
        }

        if (form["shard"] is not null)
        {
            return form.Refuse("\"shard\" has no meaning here: maintenance is for a whole node.");
        }

        var duration = TimeSpan.FromSeconds(seconds);
        return new($"{node} for {seconds} s", (changes, timeout) => changes.SetMaintenanceAsync(node, duration, timeout)) { Node = node };
    }
}
