using Flotilla.Redis.Notifications;

namespace Flotilla.Server.Http.Admin;

/// <summary><c>PUT /config/keyspace-events</c> changes Redis's setting <c>notify-keyspace-events</c>, as a restore needs to.</summary>
internal static class KeyspaceEventsRoute
{
    /// <summary>Parses the field <c>classes</c>.</summary>
    public static AdminCommand? Parse(AdminForm form)
    {
        if (form["shard"] is not null)
        {
            return form.Refuse("\"shard\" has no meaning here: the setting is for the whole cluster.");
        }

        if (form["classes"] is not { } text || KeyEventSetting.Parse(text) is not { } kinds)
        {
            return form.Refuse($"\"classes\" is needed: the letters of {KeyEventSetting.Name}, such as Egx.");
        }

        return new($"{KeyEventSetting.Name} {text}", (changes, timeout) => changes.SetKeyspaceEventsAsync(kinds, timeout));
    }
}
