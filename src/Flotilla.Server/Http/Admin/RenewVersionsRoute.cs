using System.Globalization;
using Flotilla.Shards.State;

namespace Flotilla.Server.Http.Admin;

/// <summary>
/// <c>/raft/renew-versions</c> raises the mode epoch of all shards, which is the second number of a record's version. A restore calls it
/// first, so that later writes get versions that no record of the backup has had.
/// </summary>
internal static class RenewVersionsRoute
{
    /// <summary>Parses the field <c>above</c>: the highest mode epoch in the data to restore.</summary>
    public static AdminCommand? Parse(AdminForm form) =>
        uint.TryParse(form["above"] ?? "0", NumberStyles.None, CultureInfo.InvariantCulture, out var above) && above <= Renewal.MaxAbove
            ? new("all shards", (changes, timeout) => changes.RenewVersionsAsync(above, timeout))
            : form.Refuse($"\"above\" must be the second number of a version, from 0 to {Renewal.MaxAbove}.");
}
