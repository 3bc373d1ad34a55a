namespace Flotilla.Server.Http.Admin;

/// <summary><c>/raft/recover</c> continues a shard without its lost majority. Without <c>confirm=true</c> it is a dry run.</summary>
internal static class RecoverRoute
{
    /// <summary>Parses the fields <c>shard</c>, <c>confirm</c>, <c>plan</c> and <c>discard</c>.</summary>
    public static AdminCommand? Parse(AdminForm form)
    {
        if (form.Shards().Only is not { } shard || form["confirm"] is not (null or "true" or "false"))
        {
            return form.Refuse("\"shard\" is needed, the number of the shard whose majority is lost; and \"confirm\" is true or false.");
        }

        if (form["discard"] is not (null or "true" or "false"))
        {
            return form.Refuse("\"discard\" is true or false.");
        }

        var isConfirmed = form["confirm"] is "true";
        var discards = form["discard"] is "true";
        return new(
            $"shard {shard}{(discards ? " discard" : "")}{(isConfirmed ? " confirmed" : "")}",
            (changes, timeout) => changes.RecoverAsync(shard, isConfirmed, timeout, form["plan"], discards));
    }
}
