-- What can only be written in Lua: functions that call other functions of the script in protected mode. Errors that our own
-- functions raise become plain values here, before the script sees them; a script that is killed does not get to see that.
local native_pcall, native_xpcall, native_resume, native_loadstring, plain, type, error, concat, byte, alive, collect, rawset, setfenv, next = ...

local function finish(done, ...)
    if done then
        return true, ...
    end
    alive()
    local fault = plain((...))
    if type(fault) == 'table' then
        local text = fault.err
        if type(text) == 'string' or type(text) == 'number' then
            return false, text
        end
    end
    return false, fault
end

local function resumed(done, ...)
    if done then
        return true, ...
    end
    alive()
    return false, plain((...))
end

local function handled(done, ...)
    if not done then
        alive()
    end
    return done, ...
end

local function load_text(text, name)
    if type(text) == 'string' and byte(text) == 27 then
        return nil, 'bad binary format (loading bytecode is disabled)'
    end
    return native_loadstring(text, name)
end

local builtins = {}

function builtins.pcall(...)
    return finish(native_pcall(...))
end

function builtins.xpcall(body, handler)
    return handled(native_xpcall(body, function(fault)
        -- Hooks are off while an error raised by the hook is handled, so nothing could stop the script's handler.
        alive()
        return handler(plain(fault))
    end))
end

function builtins.resume(...)
    return resumed(native_resume(...))
end

function builtins.loadstring(text, name)
    return load_text(text, name)
end

function builtins.load(reader, name)
    local parts = {}
    while true do
        local part = reader()
        if part == nil or part == '' then
            break
        end
        if type(part) ~= 'string' then
            error('reader function must return a string', 2)
        end
        parts[#parts + 1] = part
    end
    return load_text(concat(parts), name or '=(load)')
end

-- Whether a script has changed the collector's settings, which must not affect the next script.
local collector_was_told = false

function builtins.collectgarbage(option, number)
    collector_was_told = true
    return collect(option, number)
end

-- Makes what takes away whatever a script has left behind. Names are looked up in `visible`; `shown` are the tables that nobody may
-- change: Lua's own functions on lists write past metatables.
local function tidier(visible, shown)
    return function()
        setfenv(0, visible)
        if collector_was_told then
            collector_was_told = false
            collect('setpause', 200)
            collect('setstepmul', 200)
            collect('restart')
        end
        for index = 1, #shown do
            for key in next, shown[index] do
                rawset(shown[index], key, nil)
            end
        end
    end
end

return builtins, tidier
