namespace Flotilla.Server.Http;

/// <summary>The methods that the routes accept.</summary>
[Flags]
internal enum Verbs
{
    /// <summary>Any other method.</summary>
    None = 0,

    /// <summary>GET.</summary>
    Get = 1,

    /// <summary>HEAD.</summary>
    Head = 2,

    /// <summary>PUT.</summary>
    Put = 4,

    /// <summary>POST.</summary>
    Post = 8,

    /// <summary>DELETE.</summary>
    Delete = 16,

    /// <summary>PATCH.</summary>
    Patch = 32,
}

/// <summary>Parses the method of a request.</summary>
internal static class VerbNames
{
    /// <summary>The method by its name. Names are case-sensitive (RFC 9110, section 9.1).</summary>
    public static Verbs Parse(string method) => method switch
    {
        "GET" => Verbs.Get,
        "PUT" => Verbs.Put,
        "DELETE" => Verbs.Delete,
        "POST" => Verbs.Post,
        "PATCH" => Verbs.Patch,
        "HEAD" => Verbs.Head,
        _ => Verbs.None,
    };
}
